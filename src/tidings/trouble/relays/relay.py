"""A TCP relay between the application and a dependency, whose requests are moments for trouble.

The relay works with any protocol: a request is whatever the client sends after the server has
responded. `request_shapes` tells requests apart.
"""

import asyncio
import re
import zlib
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import unquote_plus

from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment, RequestShape
from tidings.trouble.cluster.outages import HttpRequestsOf, RequestsOf
from tidings.trouble.history.outputs import request_events
from tidings.trouble.relays.addresses import HTTP, Dependency
from tidings.trouble.relays.channel import Channel
from tidings.trouble.relays.forwarder import Forwarder
from tidings.trouble.relays.gate import Session
from tidings.trouble.relays.http_traffic import HttpRequest
from tidings.trouble.relays.link import Link
from tidings.trouble.relays.request_shapes import MONGODB_GREETINGS, mongodb_command
from tidings.trouble.relays.telemetry import is_grpc_collector, is_telemetry

__all__ = ["Dependency", "Relay", "RelayedRequest"]

REPEATS_MAX = 3
"""After this many consecutive requests that were seen before, the application is only polling."""

FINGERPRINTS_MAX = 100_000

LAST_REQUEST_TIMEOUT_S = 5.0
"""How long the last requests of a process that has ended may take."""

_POLL_S = 0.02

_QUERY = re.compile(r"(?i)/_(?:m?search|count|mget)\b|(?:^|\bquery=)\s*(?:select|show)\b")
"""Matches the target or body of a POST that only reads Elasticsearch or ClickHouse."""

_QUERY_START_BYTES = 256

_PUBLISH = re.compile(rb"(?i)\*3\r\n\$[78]\r\nS?PUBLISH\r\n")

_MONGODB_ID_END = 8
"""Each request to MongoDB begins with its length and a number of its own."""


class RelayedRequest(NamedTuple):
    """A request to a dependency, which has not been forwarded yet."""

    cluster: Cluster
    variable: str
    instance: int
    link: Link


class Relay(Forwarder):
    """Forwards connections to one dependency. Use it in the broker's thread only."""

    def __init__(
        self,
        cluster: Cluster,
        dependency: Dependency,
        inject: Callable[[RelayedRequest, Moment], Awaitable[None]],
        *,
        follows_delivery: bool,
    ) -> None:
        """Create a relay.

        With `follows_delivery`, no trouble is injected into a process until it has received
        records.
        """
        super().__init__(dependency)
        self.cluster = cluster
        self.unread_requests = ""
        """Why the history may lack accepted HTTP requests; empty if it has all of them."""
        self.may_have_written = False
        """Whether a request may have stored something that the history does not show."""
        self.has_published = False
        """Whether the application has sent a message to a channel of Redis."""
        self._is_collector = False
        self._inject = inject
        self._follows_delivery = follows_delivery
        self._fingerprints: set[int] = set()
        # A process connects while it starts, so these include what sets up a connection.
        self._startup_shapes = {""}
        self._repeats = 0
        self._position = 0
        self._links: dict[Link, int] = {}
        self._server_sessions: dict[int, set[bytes]] = defaultdict(set)
        self.concurrent_requests = 0
        """The most requests that were in progress at once, while the application was at work."""

    def _accepts(self, instance: int) -> bool:
        if not self._follows_delivery:
            self.cluster.instances.connected.add(instance)
        return super()._accepts(instance) and not self._is_down

    async def _forward(
        self, instance: int, client: Channel, server: Channel, session: Session | None
    ) -> None:
        link = Link(client, server, session, self._note_answered)
        self._links[link] = instance
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(link.forward_responses())
                try:
                    await self._forward_requests(instance, link)
                except ConnectionError:
                    await link.abandon()
                    raise
        finally:
            self._note_unread(link)
            del self._links[link]
            self._server_sessions[instance] |= link.server_sessions

    async def take_server_sessions(self, instance: int) -> set[bytes]:
        """Remove and return the server's session ids for an instance whose process has ended."""

        def open_links() -> list[Link]:
            links = [link for link, owner in self._links.items() if owner == instance]
            return [link for link in links if link.server_sessions]

        # A request that trouble has delayed may still begin a transaction.
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_REQUEST_TIMEOUT_S):
                while open_links():  # noqa: ASYNC110 -- links have no event
                    await asyncio.sleep(_POLL_S)
        ids = self._server_sessions.pop(instance, set())
        return ids.union(*(link.server_sessions for link in open_links()))

    async def _forward_requests(self, instance: int, link: Link) -> None:
        variable = self.dependency.variable
        while await link.read_request():
            self._note_unread(link)
            if self._is_down or self._refuses(instance, link.shape):
                raise ConnectionResetError
            if self.cluster.outages.error_of(HttpRequestsOf(variable)) is not None:
                link.reject(HTTPStatus.SERVICE_UNAVAILABLE)
            if link.responded.is_set():
                link.responded.clear()
                if moment := self._moment_of(instance, link):
                    await self._inject(
                        RelayedRequest(self.cluster, variable, instance, link), moment
                    )
            await link.forward_request()
        link.end_requests()

    def _note_answered(self, request: HttpRequest) -> None:
        if (recorder := self.cluster.recorder) is not None and not is_telemetry(request):
            events = request_events(
                recorder.now(),
                self.dependency.variable,
                method=request.method,
                target=request.target,
                headers=request.headers,
                body=bytes(request.body),
                status=request.status,
            )
            recorder.note(*events)
            is_query = _QUERY.search(unquote_plus(request.target)) or _QUERY.match(
                request.body[:_QUERY_START_BYTES].decode(errors="replace")
            )
            self.may_have_written |= self.dependency.is_store and bool(events) and not is_query

    def _note_unread(self, link: Link) -> None:
        self._is_collector |= is_grpc_collector(self.dependency, link.first_chunk, link.request)
        self.may_have_written |= link.may_have_written and not link.http.is_http
        self.has_published |= bool(_PUBLISH.search(link.request))
        if self._is_collector:
            self.unread_requests, self.may_have_written = "", False
        elif link.http.error:
            self.unread_requests = link.http.error
        elif link.http.is_http is False and self.dependency.protocol == HTTP:
            self.unread_requests = "a connection is encrypted, or does not use HTTP/1"

    @property
    def _is_down(self) -> bool:
        return self.cluster.outages.error_of(self.dependency.variable) is not None

    def _refuses(self, instance: int, shape: RequestShape) -> bool:
        """Whether a request must fail because of an outage that spares new connections.

        Requests that set up a connection do not fail in such an outage.
        """
        if self.cluster.outages.error_of(RequestsOf(self.dependency.variable)) is not None:
            return shape.key not in self._startup_shapes
        is_startup = instance not in self.cluster.instances.working
        if is_startup and len(self._startup_shapes) < FINGERPRINTS_MAX:
            self._startup_shapes.add(shape.key)
        return False

    def _moment_of(self, instance: int, link: Link) -> Moment | None:
        """Return the moment for a request, or None if no trouble may be injected into the request.

        A request is a moment if it is new, or if it closely follows a new request, as a COMMIT
        does. Heartbeats and repeated polls are thus left out.
        """
        command, request = mongodb_command(link.request)[0], link.http.latest
        is_heartbeat = command.lower() in MONGODB_GREETINGS
        if is_heartbeat or self._is_collector or (request and is_telemetry(request)):
            return None
        fingerprint = zlib.crc32(link.request[_MONGODB_ID_END if command else 0 :])
        shape = link.shape
        self._repeats = self._repeats + 1 if fingerprint in self._fingerprints else 0
        if len(self._fingerprints) < FINGERPRINTS_MAX:
            self._fingerprints.add(fingerprint)
        is_startup = instance not in self.cluster.instances.working
        if (is_startup and self._follows_delivery) or self._repeats > REPEATS_MAX:
            return None
        if shape.key and not is_startup:
            waiting_count = sum(not other.responded.is_set() for other in self._links)
            self.concurrent_requests = max(self.concurrent_requests, waiting_count)
        position = self._position = self._position + 1
        self.cluster.relayed_count += 1
        return Moment(
            At.DEPENDENCY,
            self.dependency.variable,
            position,
            position,
            shape=shape,
            is_startup=is_startup,
            is_http=link.http.is_between_requests,
            database_error=link.database_error,
        )
