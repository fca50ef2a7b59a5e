"""The schema registry of a test broker. It keeps its address when the broker restarts."""

import asyncio
from collections.abc import Callable, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple

from tidings.errors import Unavailable
from tidings.kafka.broker import Broker
from tidings.kafka.server.listeners import listen_or_explain
from tidings.services.registry.web_part import BODY_BYTES_MAX
from tidings.system import extras
from tidings.testing.patches import FAKE_FILES_REMEDY, has_fake_files
from tidings.web.lazy_server import serving

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

    from tidings.services.registry.requests import Reply, Request
    from tidings.services.registry.service import RegistryService


class RegistryAddress(NamedTuple):
    """Where a registry listens."""

    host: str
    port: int = 0
    names: Sequence[str] = ()
    """The host names that clients may use, besides localhost."""


class SchemaRegistry:
    """Serves the schemas of the current broker, from its thread."""

    def __init__(
        self,
        address: RegistryAddress,
        current_broker: Callable[[], Broker],
        tasks: asyncio.TaskGroup,
        is_rejected: Callable[[str, str], bool],
    ) -> None:
        """Begin to listen.

        `is_rejected` gets the method and path of each request, and says whether it gets a 503.

        Raises:
            InvalidRequest: The `registry` extra is not installed, or the port is in use.
        """
        extras.REGISTRY.require("The schema registry")
        self._names = address.names
        self._is_rejected = is_rejected
        self._current_broker = current_broker
        # The service is kept with its broker, because a reset replaces the broker.
        self._service: tuple[Broker, RegistryService] | None = None
        self._socket = listen_or_explain(address.host, address.port, "--schema-registry-port")
        self.port: int = self._socket.getsockname()[1]
        self._task = tasks.create_task(self._serve(), name="schema registry")

    def stop(self) -> None:
        """Stop serving."""
        self._task.cancel()
        if self._service is not None:
            self._service[1].close()

    async def _serve(self) -> None:
        async with serving(
            self._socket, self._application, body_bytes_max=BODY_BYTES_MAX, names=self._names
        ):
            await asyncio.get_running_loop().create_future()

    def _application(self) -> ASGIApp:
        from starlette.responses import PlainTextResponse  # noqa: PLC0415 -- on the first request

        from tidings.services.registry.application import registry_application  # noqa: PLC0415

        registry = registry_application(lambda: self)
        status = HTTPStatus.SERVICE_UNAVAILABLE
        unavailable = PlainTextResponse(status.phrase, status)

        async def with_rejections(scope: Scope, receive: Receive, send: Send) -> None:
            is_down = scope["type"] == "http" and self._is_rejected(scope["method"], scope["path"])
            await (unavailable if is_down else registry)(scope, receive, send)

        return with_rejections

    async def handle(self, request: Request, *, may_change: bool = True) -> Reply:
        """See `RegistryService`."""
        try:
            return await self._current_service().handle(request, may_change=may_change)
        except (OSError, Unavailable) as error:
            if has_fake_files():
                raise Unavailable(FAKE_FILES_REMEDY) from error
            raise

    def _current_service(self) -> RegistryService:
        from tidings.services.registry.service import RegistryService  # noqa: PLC0415 -- see above

        broker = self._current_broker()
        if self._service is not None and self._service[0] is not broker:
            self._service[1].close()
            self._service = None
        if self._service is None:
            self._service = broker, RegistryService(broker.log, broker.clock)
        return self._service[1]
