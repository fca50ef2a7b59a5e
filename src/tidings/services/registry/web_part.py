"""Integrates the registry into a broker. Its dependencies are imported on the first request."""

from functools import partial
from threading import Lock
from typing import TYPE_CHECKING

from tidings.data.schemas.topic_records import TOPIC
from tidings.kafka.broker import Broker
from tidings.kafka.security.rights import READ_TOPIC, WRITE_TOPIC
from tidings.kafka.web.parts import WebPart
from tidings.protocol.security.principal import Client
from tidings.system import extras

if TYPE_CHECKING:
    from starlette.types import ASGIApp

PORT = 8081
"""The conventional port of a schema registry."""

NAME = "schema registry"

BODY_BYTES_MAX = 4 * 1024 * 1024
"""The maximum size of a request body. Schemas are JSON strings, so escaping adds to their size."""


class BrokerRegistry:
    """A broker's registry, shared by the registry port and the console.

    It is created on the first request.
    """

    def __init__(self) -> None:
        self._making = Lock()
        self._made: ASGIApp | None = None

    def application(self, broker: Broker) -> ASGIApp:
        """Return the ASGI application. Call this in a thread, because its imports are slow."""
        with self._making:
            if self._made is None:
                self._made = _application(broker)
            return self._made


def registry_part(
    registry: BrokerRegistry, host: str, port: int, *, option: str, takes_any_port: bool
) -> WebPart:
    """Return the `WebPart` that serves the registry on a broker."""
    return WebPart(
        NAME,
        host,
        port,
        option,
        lambda broker, _listeners: partial(registry.application, broker),
        takes_any_port=takes_any_port,
        body_bytes_max=BODY_BYTES_MAX,
    )


def missing_registry_part(host: str) -> WebPart:
    """Return a `WebPart` on a free port that tells clients how to install the missing extra."""

    def application() -> ASGIApp:
        from starlette.responses import JSONResponse  # noqa: PLC0415 -- slow to import

        message = extras.REGISTRY.missing_message("The schema registry of this broker")
        # Clients retry after a status of 500 and above, and would show the message late.
        return JSONResponse({"error_code": 403, "message": message}, 403)

    return WebPart(NAME, host, 0, "", lambda *_: application)


def _application(broker: Broker) -> ASGIApp:
    from tidings.services.registry.application import Rights, registry_application  # noqa: PLC0415 -- see above
    from tidings.services.registry.service import RegistryService  # noqa: PLC0415

    service = RegistryService(broker.log, broker.clock, broker.cluster_id)

    def rights_of(client: Client) -> Rights:
        # Schemas are records of a topic, and its ACLs apply to them.
        return Rights(
            broker.authorizer.allows(client, READ_TOPIC, TOPIC),
            # Most requests only read, so a missing write permission is not logged.
            broker.authorizer.allows_silently(client, WRITE_TOPIC, TOPIC),
        )

    return registry_application(lambda: service, rights_of)
