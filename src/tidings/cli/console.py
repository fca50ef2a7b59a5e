"""`tidings console`: the web page, for any Kafka cluster."""

import asyncio
import socket
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import click

from tidings.cli.asking import INTERRUPTED, Brokers, broker_option
from tidings.cli.connecting import told_brokers, told_security
from tidings.cli.logs import logs
from tidings.cli.output import say
from tidings.cli.settings.console import NAMES_METAVAR, PORT, names_of
from tidings.cli.settings.values import HOST, Integer
from tidings.client.cluster import Cluster, reach
from tidings.client.errors import BrokerRefused
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.addresses import write_address
from tidings.inputs.urls import without_password
from tidings.kafka.server.listening import listen_or_advise
from tidings.web.serving import MakeApplication, serving

if TYPE_CHECKING:
    from starlette.types import ASGIApp


def _web_address(context: click.Context, parameter: click.Parameter, url: str | None) -> str | None:
    del context, parameter
    if url is not None and not (
        urlsplit(url).scheme in ("http", "https") and urlsplit(url).hostname
    ):
        raise click.BadParameter(
            f"{without_password(url)!r} is not an address like http://127.0.0.1:8081"
        )
    return url


@click.command()
@broker_option
@click.option(
    "--host", type=HOST, default="127.0.0.1", show_default=True, help="The address to listen on."
)
@click.option(
    "--port",
    type=Integer(0, 2**16 - 1),
    default=PORT,
    show_default=True,
    help="The port to listen on; 0 picks a free one.",
)
@click.option(
    "--name",
    "names",
    metavar=NAMES_METAVAR,
    callback=names_of,
    help="Host names under which people open the page, beside localhost and addresses.",
)
@click.option(
    "--metrics",
    metavar="URL",
    help="The metrics of a Tidings broker, for its stores and requests.",
)
@click.option(
    "--schema-registry",
    metavar="URL",
    callback=_web_address,
    help="Change schemas there. Without it they are only shown, from the topic of the registry.",
)
def console(
    *,
    broker: Brokers,
    host: str,
    port: int,
    names: Sequence[str],
    metrics: str | None,
    schema_registry: str | None,
) -> None:
    """Serve a web page that shows and changes a Kafka cluster, until Ctrl-C.

    `tidings serve` has the same page for itself.
    """
    security = told_security()
    broker = told_brokers(broker)
    address = ", ".join(write_address(*each) for each in broker)

    async def reach_brokers(_visitor: object = None) -> Cluster:
        return await reach(*broker, security=security)

    def make() -> "ASGIApp":
        from tidings.services.console.application import console_application  # noqa: PLC0415 -- see `serving`
        from tidings.services.registry.elsewhere import registry_elsewhere  # noqa: PLC0415

        return console_application(
            reach_brokers,
            address,
            metrics_url=metrics,
            registry=registry_elsewhere(reach_brokers, schema_registry),
        )

    try:
        listening = listen_or_advise(host, port, "--port")
        here = write_address(host, listening.getsockname()[1])
        say(f"The console of {address} is at http://{here}")
        with logs("text", "warning"):
            asyncio.run(_serve(listening, names, make, reach_brokers))
    except InvalidRequest as error:
        raise click.ClickException(str(error)) from error
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


async def _serve(
    listening: socket.socket,
    names: Sequence[str],
    make: MakeApplication,
    reach_brokers: Callable[[], Awaitable[Cluster]],
) -> None:
    async with serving(listening, make, names=names):
        try:
            (await reach_brokers()).close()
        except (Unavailable, InvalidRequest, BrokerRefused) as error:
            say(f"For now, {error}", err=True)
        await asyncio.Event().wait()
