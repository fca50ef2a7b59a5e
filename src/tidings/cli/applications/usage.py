"""Notes whether a command has used its broker, for the advice of `run`."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from tidings.kafka.broker import Broker
from tidings.kafka.serve import Interceptor
from tidings.kafka.server.connections import Connections
from tidings.kafka.server.listeners import Listening
from tidings.kafka.server.request_handler import RequestHandler
from tidings.kafka.web.parts import WebPart
from tidings.web.lazy_server import MakeApplication

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send


class HttpUsage:
    """Notes whether a client has used an HTTP service, such as the schema registry."""

    has_had_requests = False

    def observe(self, parts: Iterable[WebPart]) -> list[WebPart]:
        """Return services that report their requests to this object."""
        return [part._replace(application=partial(self._observed, part)) for part in parts]

    def _observed(
        self, part: WebPart, broker: Broker, listeners: Sequence[Listening]
    ) -> MakeApplication:
        make_application = part.application(broker, listeners)
        return lambda: partial(self._serve, make_application())

    async def _serve(
        self, application: ASGIApp, scope: Scope, receive: Receive, send: Send
    ) -> None:
        self.has_had_requests |= scope["type"] == "http"
        await application(scope, receive, send)


class ClientCounter:
    """An `Interceptor` that only notes a broker's connections."""

    connections: Connections | None = None
    _inner: Interceptor | None = None

    def wrap(self, inner: Interceptor | None) -> Interceptor:
        """Return this interceptor, which passes every call on to `inner`."""
        self._inner = inner
        return self

    def surround(self, handler: RequestHandler) -> RequestHandler:
        """See `Interceptor`."""
        return self._inner.surround(handler) if self._inner else handler

    def begin(
        self, broker: Broker, connections: Connections, listening: Sequence[Listening]
    ) -> Sequence[Listening]:
        """See `Interceptor`."""
        self.connections = connections
        return self._inner.begin(broker, connections, listening) if self._inner else listening
