"""Console settings for `tidings serve`, and the console's `WebPart`."""

import logging
import re
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, cast

import click

from tidings.cli.settings.resolution import Setting, is_given
from tidings.cli.settings.values import HOST, Integer
from tidings.errors import InvalidRequest
from tidings.inputs.addresses import reachable_host, write_address
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import Listening
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.parts import WebPart
from tidings.services.registry.web_part import BrokerRegistry
from tidings.web.lazy_server import MakeApplication
from tidings.web.limits import UPLOAD_BYTES_MAX

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from tidings.services.visitors import Visitor

logger = logging.getLogger(__name__)

PORT = 8092

_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_])?")

NAMES_METAVAR = "NAME,…"


def names_of(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> tuple[str, ...]:
    """Parse a comma-separated list of host names; a click callback."""
    del context, parameter
    names = tuple(name.strip() for name in (text or "").split(",") if name.strip())
    for name in names:
        if not _NAME.fullmatch(name):
            raise click.BadParameter(
                f"{name!r} is not a host name. Omit the scheme, the port and the path."
            )
    return names


def extra_host_names(values: Mapping[str, object]) -> tuple[str, ...]:
    """Return the additional host names under which browsers may open the broker's pages."""
    return cast("tuple[str, ...]", values["console_name"])


CONSOLE_SETTINGS = [
    Setting(
        ["--console/--no-console"],
        default=True,
        help="Serve the console, a web page that shows topics, records and consumer groups.",
    ),
    Setting(
        ["--console-host"],
        type=HOST,
        default="127.0.0.1",
        help="The address on which the console listens. Console users have the same permissions "
        "as Kafka clients.",
    ),
    Setting(
        ["--console-port"],
        type=Integer(0, 2**16 - 1),
        default=PORT,
        help="The port of the console. If the default is in use, a free one is chosen.",
    ),
    Setting(
        ["--console-name"],
        default=None,
        metavar=NAMES_METAVAR,
        callback=names_of,
        help="Allowed host names for the console, in addition to localhost and IP addresses.",
    ),
    Setting(
        ["--console-read-only"],
        is_flag=True,
        default=False,
        help="Refuse all changes through the console, and hide its controls for them.",
    ),
]


def console_part(
    context: click.Context,
    values: Mapping[str, object],
    settings: BrokerSettings,
    registry: BrokerRegistry | None,
) -> list[WebPart]:
    """Return the console's web part, unless it is disabled.

    Raises:
        InvalidRequest: The console was requested, but every listener requires a client certificate.
    """
    if not values["console"]:
        return []
    if settings.is_closed and not any(
        listener.protocol.has_login for listener in settings.every_listener
    ):
        advice = "Run `tidings console --certificate FILE` instead"
        # --console-host does not imply a request for a console: deployments set it for all brokers.
        if any(is_given(context, key) for key in ("console", "console_port", "console_name")):
            raise InvalidRequest(
                "The built-in console requires a listener that accepts clients without "
                f"certificates. {advice}."
            )
        logger.info(
            "the console is disabled because every listener requires client certificates: %s",
            advice,
        )
        return []

    def application(broker: Broker, listeners: Sequence[Listening]) -> MakeApplication:
        def make() -> ASGIApp:
            # Imported when the page is first opened.
            from tidings.services.console.application import console_application  # noqa: PLC0415
            from tidings.services.iceberg.status import table_status  # noqa: PLC0415
            from tidings.services.in_process import client_of, reach_inside  # noqa: PLC0415

            async def table_of(who: Visitor, topic: str) -> object:
                return table_status(broker, client_of(who), topic)

            return console_application(
                partial(reach_inside, broker, listeners),
                write_address(listeners[0].advertised.host, listeners[0].advertised.port),
                metrics_url=_metrics_of(broker.settings),
                knows_visitors=True,
                is_read_only=bool(values["console_read_only"]),
                registry=None if registry is None else registry.application(broker),
                table_of=table_of,
            )

        return make

    host, port = str(values["console_host"]), int(str(values["console_port"]))
    return [
        WebPart(
            "console",
            host,
            port,
            "--console-port",
            application,
            takes_any_port=not is_given(context, "console_port"),
            names=extra_host_names(values),
            body_bytes_max=UPLOAD_BYTES_MAX,
        )
    ]


def _metrics_of(settings: BrokerSettings) -> str | None:
    """Return the broker's metrics URL, or None if metrics are disabled."""
    if settings.metrics_port is None:
        return None
    host = settings.metrics_host or ("127.0.0.1" if settings.is_secure else settings.host)
    return f"http://{write_address(reachable_host(host), settings.metrics_port)}/metrics"
