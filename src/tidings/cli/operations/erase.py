"""`tidings erase`: removes the bytes of all deleted records now."""

import asyncio
import math
import sys
from datetime import UTC, datetime

import click

from tidings.cli.client_options import Brokers, broker_option, carry_out
from tidings.cli.output import progress_bar, say, say_text, show_progress
from tidings.cli.security_options import bootstrap_addresses, security_settings
from tidings.client.cluster import join
from tidings.client.erasure import erasure_status, request_erasure
from tidings.client.erasure_remainders import remainders
from tidings.client.errors import BrokerRefused
from tidings.errors import Indeterminate, Unavailable
from tidings.inputs.quantities import counted
from tidings.protocol.erasure import ENDED, WAITING, ErasureStatus

POLL_S = 0.5

OUTAGE_S_MAX = 300.0
"""How long the command waits for a broker that restarts."""

_TIME_MS_MAX = 253_402_300_799_000
"""The end of the year 9999."""

_STAGES = {
    WAITING: "Waiting for a broker to begin",
    "compacting": "Compacting partitions",
    "fencing": "Waiting for running copies",
    "trimming": "Moving records out of the journal",
    "purging": "Purging pages and extents",
    "deleting": "Deleting the old blobs",
    "finishing": "Overwriting free space in the stores' files",
}

_GOES_ON = "The pass goes on without this command."


@click.command()
@broker_option
def erase(*, broker: Brokers) -> None:
    """Remove the bytes of all deleted records now.

    Compacts all compacted topics, runs an erasure pass, and waits for it. Then names what
    stays in this deployment, and what removes it. The pass obeys min.compaction.lag.ms,
    delete.retention.ms and the delete delay, and changes no config. It goes on if you stop the
    command. You need the right to alter the cluster.
    """
    carry_out(_erase(broker))


async def _erase(brokers: Brokers) -> None:
    async with join(*bootstrap_addresses(brokers), security=security_settings()) as cluster:
        status = await request_erasure(cluster)
    say_text(f"{_estimate(status)} {_GOES_ON}")
    try:
        status = await _follow(brokers, status)
    finally:
        show_progress("")
    if status.failure:
        raise click.ClickException(
            f"Deleted records may remain: {status.failure}. Fix that, and run the command again."
        )
    say(f"Everything that was deleted before {_time(status.started_ms)} is gone, except for this:")
    for remainder in remainders(status, _time):
        say(remainder)


async def _follow(brokers: Brokers, status: ErasureStatus) -> ErasureStatus:
    """Show the progress until the pass has ended, also across restarts of brokers."""
    loop, shown_stage = asyncio.get_running_loop(), ""
    addresses, security = bootstrap_addresses(brokers), security_settings()
    answered_s = loop.time()
    while status.stage != ENDED:
        try:
            async with join(*addresses, security=security) as cluster:
                while status.stage != ENDED:
                    _show(status, is_new=status.stage != shown_stage)
                    shown_stage = status.stage
                    await asyncio.sleep(POLL_S)
                    status, answered_s = await erasure_status(cluster, status.request), loop.time()
        except (Unavailable, Indeterminate, BrokerRefused) as error:
            is_final = isinstance(error, BrokerRefused) and not error.code.retriable
            if is_final or loop.time() - answered_s > OUTAGE_S_MAX:
                raise click.ClickException(f"Cannot follow the pass any longer: {error}") from error
            await asyncio.sleep(POLL_S)
    return status


def _show(status: ErasureStatus, *, is_new: bool) -> None:
    title = _STAGES.get(status.stage, status.stage)
    if sys.stderr.isatty():
        has_count = status.total_count > 1
        bar = f" {progress_bar(status.done_count, status.total_count)}" if has_count else ""
        show_progress(title + bar)
    elif is_new:
        say(title, err=True)


def _estimate(status: ErasureStatus) -> str:
    delay = _duration(status.delete_delay_s)
    reason = f", because the cluster keeps old blobs for {delay}" if status.delete_delay_s else ""
    return (
        f"Erasing takes at least {_duration(status.least_s)}{reason}, and about "
        f"{_duration(status.most_s)} if all records have to be copied."
    )


def _duration(seconds: float) -> str:
    for unit, length_s in ("hour", 3600), ("minute", 60):
        if seconds >= 3 * length_s:
            return counted(round(seconds / length_s), unit)
    return counted(math.ceil(seconds), "second")


def _time(time_ms: int) -> str:
    time = datetime.fromtimestamp(min(time_ms, _TIME_MS_MAX) // 1000, UTC)
    return time.strftime("%Y-%m-%d %H:%M:%S UTC")
