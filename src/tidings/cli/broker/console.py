"""`tidings console`: serves the web console for any Kafka cluster."""

import asyncio
import secrets
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

import click

from tidings.cli.client_options import INTERRUPTED, Brokers, broker_option
from tidings.cli.logs import logs
from tidings.cli.output import say
from tidings.cli.security_options import bootstrap_addresses, security_settings
from tidings.cli.settings.console import NAMES_METAVAR, PORT, names_of
from tidings.cli.settings.values import HOST, Integer, ParsedValue
from tidings.client.cluster import Cluster, reach
from tidings.client.errors import BrokerRefused
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.addresses import write_address
from tidings.inputs.urls import read_http_url
from tidings.kafka.server.listeners import listen_or_explain
from tidings.system.event_loop import loop_factory
from tidings.system.loopback import ServerSocket
from tidings.web.lazy_server import MakeApplication, serving
from tidings.web.limits import UPLOAD_BYTES_MAX

if TYPE_CHECKING:
    from starlette.types import ASGIApp

TOKEN_BYTES = 24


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
    help="Host names that browsers may use, in addition to localhost and IP addresses.",
)
@click.option(
    "--metrics",
    metavar="URL",
    help="The metrics URL of a Tidings broker, for the Brokers page.",
)
@click.option(
    "--schema-registry",
    metavar="URL",
    type=ParsedValue("url", read_http_url),
    help="The schema registry URL for schema changes. Without it, schemas are read-only.",
)
@click.option(
    "--read-only", is_flag=True, help="Refuse all changes, and hide the controls for them."
)
@click.option(
    "--no-token",
    is_flag=True,
    help="Let everyone who can reach the console use its credentials, without a token.",
)
def console(
    *,
    broker: Brokers,
    host: str,
    port: int,
    names: Sequence[str],
    metrics: str | None,
    schema_registry: str | None,
    read_only: bool,
    no_token: bool,
) -> None:
    """Serve the web console for any Kafka cluster, until Ctrl-C.

    If it has credentials, visitors need the random token in the URL that it prints.

    `tidings serve` includes the same console.
    """
    security = security_settings()
    broker = bootstrap_addresses(broker)
    address = ", ".join(write_address(*bootstrap) for bootstrap in broker)
    has_url_login = any("@" in url for url in (metrics, schema_registry) if url)
    has_credentials = security.has_credentials or has_url_login
    token = secrets.token_urlsafe(TOKEN_BYTES) if has_credentials and not no_token else None

    async def reach_brokers(_visitor: object = None) -> Cluster:
        return await reach(*broker, security=security)

    def make() -> ASGIApp:
        from tidings.services.console.application import console_application  # noqa: PLC0415 -- see `lazy_server`
        from tidings.services.registry.remote import remote_registry  # noqa: PLC0415
        from tidings.web.access_token import TokenGuard  # noqa: PLC0415

        application = console_application(
            reach_brokers,
            address,
            metrics_url=metrics,
            is_read_only=read_only,
            registry=remote_registry(reach_brokers, schema_registry),
        )
        return application if token is None else TokenGuard(application, token, port)

    try:
        listening = listen_or_explain(host, port, "--port")
        port = listening.getsockname()[1]
        query = "" if token is None else f"/?token={token}"
        say(f"The console for {address} is at http://{write_address(host, port)}{query}")
        with logs("text", "warning"), asyncio.Runner(loop_factory=loop_factory()) as runner:
            runner.run(_serve(listening, names, make, reach_brokers))
    except InvalidRequest as error:
        raise click.ClickException(str(error)) from error
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


async def _serve(
    listening: ServerSocket,
    names: Sequence[str],
    make: MakeApplication,
    reach_brokers: Callable[[], Awaitable[Cluster]],
) -> None:
    async with serving(listening, make, body_bytes_max=UPLOAD_BYTES_MAX, names=names):
        try:
            (await reach_brokers()).close()
        except (Unavailable, InvalidRequest, BrokerRefused) as error:
            say(f"Not connected yet: {error}", err=True)
        await asyncio.Event().wait()
