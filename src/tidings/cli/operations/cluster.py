"""`tidings cluster`: shows the state of a cluster's brokers."""

import click

from tidings.cli.client_options import json_option
from tidings.cli.output import say, say_json, say_table
from tidings.cli.security_options import connection_options, http_security_settings
from tidings.client.brokers import BrokerState, ClusterState, cluster_state
from tidings.clock import SystemClock
from tidings.errors import TidingsError
from tidings.types import Json

_TITLES = (
    "ID",
    "ADDRESS",
    "RACK",
    "SLOT",
    "BEHIND",
    "CONNECTED",
    "CLIENTS",
    "BEAT",
    "APPEND P99",
    "FAILED",
    "READY",
)


@click.command()
@click.argument("url", default="http://127.0.0.1:9464/metrics")
@json_option
@connection_options
def cluster(*, url: str, as_json: bool) -> None:
    """Show the state of all brokers in a cluster.

    URL is the metrics URL or HOST:PORT of a Tidings broker that was started with --metrics-port.
    """
    try:
        state = cluster_state(url, http_security_settings())
    except TidingsError as error:
        raise click.ClickException(str(error)) from error
    if as_json:
        say_json(_document(state))
        return
    say_table(_TITLES, [_row(broker, len(state.brokers)) for broker in state.brokers])
    say("")
    say(_checkpoint(state))


def _row(broker: BrokerState, count: int) -> list[object]:
    connected = None if broker.connected is None else f"{broker.connected} of {count - 1}"
    cells = [
        broker.node_id,
        broker.address,
        broker.rack or None,
        broker.next_slot,
        broker.behind_slots,
        connected,
        broker.clients,
        None if broker.beat_age_s is None else f"{broker.beat_age_s:.1f} s",
        None if broker.append_p99_s is None else f"{broker.append_p99_s * 1000:.1f} ms",
        broker.failures,
        "yes" if broker.trouble is None else broker.trouble,
    ]
    return ["-" if cell is None else cell for cell in cells]


def _checkpoint(state: ClusterState) -> str:
    age = ""
    if state.checkpoint_at_s is not None:
        age = (
            f", written {max(SystemClock().now_ms() / 1000 - state.checkpoint_at_s, 0):,.0f} s ago"
        )
    return (
        f"newest checkpoint: slot {state.checkpoint_slot:,}{age}; "
        f"{state.slots_since_checkpoint:,} slots since"
    )


def _document(state: ClusterState) -> Json:
    return {
        "brokers": [{**broker._asdict()} for broker in state.brokers],
        "checkpoint_slot": state.checkpoint_slot,
        "slots_since_checkpoint": state.slots_since_checkpoint,
        "checkpoint_at_s": state.checkpoint_at_s,
    }
