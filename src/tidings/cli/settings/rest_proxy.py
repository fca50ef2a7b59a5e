"""REST proxy settings for `tidings serve`, and the proxy's `WebPart`."""

from collections.abc import Mapping, Sequence
from functools import partial
from random import SystemRandom
from typing import TYPE_CHECKING

from tidings.cli.settings.console import extra_host_names
from tidings.cli.settings.resolution import Setting
from tidings.cli.settings.values import HOST, Integer
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import Listening
from tidings.kafka.web.parts import WebPart
from tidings.services.registry.web_part import BrokerRegistry
from tidings.web.lazy_server import MakeApplication

if TYPE_CHECKING:
    from starlette.types import ASGIApp

PORT = 8082
"""The default port of Confluent's REST Proxy."""

BODY_BYTES_MAX = 16 * 1024 * 1024

REST_PROXY_SETTINGS = [
    Setting(
        ["--rest-proxy/--no-rest-proxy"],
        default=False,
        help="Serve an HTTP API for producing and consuming records, compatible with Confluent's "
        "REST Proxy.",
    ),
    Setting(
        ["--rest-proxy-host"],
        type=HOST,
        default="127.0.0.1",
        help="The address on which the REST proxy listens. HTTP clients have the same "
        "permissions as Kafka clients.",
    ),
    Setting(
        ["--rest-proxy-port"],
        type=Integer(0, 2**16 - 1),
        default=PORT,
        help="The port of the REST proxy.",
    ),
]


def rest_proxy_parts(
    values: Mapping[str, object], registry: BrokerRegistry | None
) -> list[WebPart]:
    """Return the REST proxy's web part, if it is enabled."""
    if not values["rest_proxy"]:
        return []

    def application(broker: Broker, listeners: Sequence[Listening]) -> MakeApplication:
        def make() -> ASGIApp:
            # Imported when the first client connects.
            from tidings.services.in_process import reach_inside  # noqa: PLC0415
            from tidings.services.rest_proxy.application import proxy_application  # noqa: PLC0415

            return proxy_application(
                partial(reach_inside, broker, listeners),
                None if registry is None else registry.application(broker),
                SystemRandom(),
            )

        return make

    host, port = str(values["rest_proxy_host"]), int(str(values["rest_proxy_port"]))
    part = WebPart("REST proxy", host, port, "--rest-proxy-port", application)
    return [part._replace(names=extra_host_names(values), body_bytes_max=BODY_BYTES_MAX)]
