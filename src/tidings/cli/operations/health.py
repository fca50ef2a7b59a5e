"""`tidings health`: a health check for containers and scripts."""

import asyncio

import click

from tidings.cli.client_options import Brokers, broker_option, carry_out, json_option
from tidings.cli.output import say, say_json
from tidings.cli.security_options import bootstrap_addresses, security_settings
from tidings.cli.settings.values import Duration
from tidings.client.cluster import join
from tidings.client.security import ClientSecurity
from tidings.errors import Unavailable
from tidings.inputs.quantities import counted

RETRY_PAUSE_S = 0.2


@click.command()
@click.option(
    "--timeout",
    "timeout_s",
    type=Duration(min_open=True),
    default="5s",
    show_default=True,
    help="Time limit for one attempt.",
)
@click.option(
    "--wait",
    "wait_s",
    type=Duration(),
    default=0,
    help="Retry for up to this long, such as 30s. Useful while a broker is starting.",
)
@broker_option
@json_option
def health(*, timeout_s: float, wait_s: float, broker: Brokers, as_json: bool) -> None:
    """Check that a broker is serving clients.

    The exit status is 0 if the broker responds to a metadata request, and 1 otherwise. The check
    changes nothing, and does not connect to the advertised addresses.
    """
    security = security_settings()
    addresses = bootstrap_addresses(broker)

    async def check() -> None:
        address, count = await _wait(addresses, security, timeout_s, wait_s)
        if as_json:
            say_json({"healthy": True, "address": address, "brokers": count})
        else:
            say(f"healthy: {address} ({counted(count, 'broker')})")

    carry_out(check())


async def _wait(
    addresses: Brokers, security: ClientSecurity, timeout_s: float, wait_s: float
) -> tuple[str, int]:
    """Repeat `_probe` until it succeeds or `wait_s` has passed."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + wait_s
    while True:
        try:
            return await _probe(addresses, security, timeout_s)
        except Unavailable:
            if loop.time() >= deadline_s:
                raise
        await asyncio.sleep(RETRY_PAUSE_S)


async def _probe(addresses: Brokers, security: ClientSecurity, timeout_s: float) -> tuple[str, int]:
    """Return the address that responded, and the number of brokers in its cluster."""
    try:
        async with asyncio.timeout(timeout_s), join(*addresses, security=security) as cluster:
            metadata = await cluster.metadata([])
    except TimeoutError:
        raise Unavailable(f"the broker did not respond within {timeout_s:g} s") from None
    if not metadata.brokers:
        raise Unavailable(f"{cluster.first.address} lists no brokers")
    return cluster.first.address, len(metadata.brokers)
