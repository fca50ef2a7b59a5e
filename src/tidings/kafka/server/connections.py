"""All connections of a broker, and the memory that they share.

`BrokerSettings.memory_bytes_max` bounds the total size of in-flight requests and of responses that
are being built or are unsent. Above the limit, the broker reads only from the *favored* connection,
which has a partially received request and no other in progress. Once that request is complete, the
broker favors another connection, until usage is within the limit again. This avoids a deadlock in
which every client has sent half a request. Far above the limit, the favor lasts until the request
is answered, so that clients cannot take turns to fill memory. A favored client that takes too long
to send is disconnected.
"""

import asyncio
import logging
import math
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from typing import Protocol

from tidings.kafka.connection_limits import ConnectionLimits
from tidings.kafka.server.produce_rounds import ProduceRounds
from tidings.kafka.server.request_handler import Peer
from tidings.kafka.settings import BrokerSettings
from tidings.pacing import slices
from tidings.system.log_throttle import LogThrottle
from tidings.system.open_files import is_reserved, open_files_max

logger = logging.getLogger(__name__)

FAVORED_TIMEOUT_S = 5.0
"""How long the favored connection may take to finish sending its request while others wait."""

EXCESS_BYTES_MAX = 1024 * 1024
"""The usage above the limit from which favored requests are handled one at a time."""

ADMISSION_DELAY_S_MAX = 10.0
"""How long `max.connection.creation.rate` may delay a connection. Further ones are closed."""

UNSERVED_MAX = 1000
"""The maximum number of unsupported requests remembered so that each is logged only once."""

SWEEP_INTERVAL_S = 5.0
"""The interval between checks for idle or stalled connections."""


CLOSED_AT_ONCE = 20
"""The number of connections closed per iteration. A request waits for about five iterations."""


class Departures:
    """The transports whose clients have disconnected, and that wait to be closed."""

    def __init__(self) -> None:
        self._waiting: deque[asyncio.BaseTransport] = deque()
        self._closed_count = 0

    def postpone(self, transport: asyncio.BaseTransport) -> bool:
        """Return False if the caller may close the transport now. Otherwise close it soon."""
        if self._closed_count >= CLOSED_AT_ONCE:
            self._waiting.append(transport)
            return True
        if not self._closed_count:
            asyncio.get_running_loop().call_soon(self._close_next)
        self._closed_count += 1
        return False

    def _close_next(self) -> None:
        self._closed_count = min(len(self._waiting), CLOSED_AT_ONCE)
        for _ in range(self._closed_count):
            self._waiting.popleft().close()
        if self._closed_count:
            asyncio.get_running_loop().call_soon(self._close_next)


class TrackedConnection(Protocol):
    """The connection interface that `Connections` uses."""

    @property
    def logged_in_as(self) -> str | None:
        """The client's principal if it has logged in."""

    @property
    def peer(self) -> Peer:
        """The client, and the broker address that it connected to."""

    def has_partial_request(self) -> bool:
        """Whether a request has been partially received."""

    def resume(self) -> None:
        """Resume reading and dispatching requests, since memory may now be available."""

    def check_timeouts(self, now_s: float) -> None:
        """Enforce the idle and stall timeouts, and the request timeout after a disconnect."""

    def active_requests(self) -> list[str]:
        """Return the APIs of the requests in progress."""

    def stop(self) -> None:
        """Stop reading, respond to the requests already received, and close."""

    def abort(self) -> None:
        """Close the connection immediately, but finish the fully received requests."""

    def cancel(self) -> None:
        """Close the connection and cancel its requests immediately."""


class Guests(Protocol):
    """Statistics about clients that have connected but not yet authenticated."""

    @property
    def count(self) -> int:
        """The number of unauthenticated connections."""

    @property
    def rejected_count(self) -> int:
        """The number of rejected clients since startup."""

    @property
    def logins(self) -> Mapping[str, int]:
        """The number of SASL logins since startup, by outcome."""

    @property
    def certificate_expires_s(self) -> float | None:
        """When the broker's certificate expires, as a Unix timestamp."""


class Connections:
    """Tracks the open connections and their memory usage.

    A connection counts until its last request is done, which may be after its client has left.
    """

    def __init__(self, settings: BrokerSettings) -> None:
        self._settings = settings
        self.is_ready = True
        """Whether requests that need stored data may begin; see `begin`."""
        # Pairs of a client host and an unsupported request that it sent.
        self._unserved: set[tuple[str, str]] = set()
        self.guests: Guests | None = None
        """Statistics on unauthenticated clients; None if no listener uses TLS or SASL."""
        self.produce_rounds = ProduceRounds()
        """Batches Produce requests across all connections."""
        self.departures = Departures()
        """Limits how many connections are closed at once."""
        self.arrivals = 0
        """The number of clients that have connected since startup."""
        self.refusals = {"connections_max": 0, "per_ip": 0, "rate": 0, "open_files": 0}
        """The number of refused clients, by the limit that was reached."""
        self.throttle = LogThrottle()
        """Limits the warnings about refused clients and failed requests."""
        self.is_ending = False
        """Whether the broker has stopped admitting clients.

        The kernel may still have accepted some connections.
        """
        # The client's address, by connection.
        self._open: dict[TrackedConnection, str] = {}
        self._count_by_host: Counter[str] = Counter()
        # When the newest connection may begin, by `max.connection.creation.rate`.
        self._admitted_s = -math.inf
        # Connections without a client that still have requests in progress.
        self._departed: dict[TrackedConnection, None] = {}
        self._nobody = asyncio.Event()
        self._nobody.set()
        # The bytes of in-flight requests and unsent responses.
        self._held_bytes = 0
        # The connection that may keep reading although memory is full.
        self._favored: TrackedConnection | None = None
        self._favored_until: asyncio.TimerHandle | None = None
        # Whether the favored connection's request has arrived whole.
        self._has_favored_request = False
        # The connections that are paused because memory is full, oldest first.
        self._stalled: dict[TrackedConnection, None] = {}

    def add(
        self,
        connection: TrackedConnection,
        host: str,
        limits: ConnectionLimits,
        descriptor: int | None = None,
    ) -> float | None:
        """Add a connection, and return how many seconds its first request must wait.

        Return None if a limit is reached, or the server is stopping.
        """
        if self.is_ending or (descriptor is not None and not self.has_file_for(descriptor)):
            return None
        now_s = asyncio.get_running_loop().time()
        # The connections of one second may arrive at once.
        admitted_s = max(self._admitted_s, now_s - 1) + 1 / max(limits.per_s, 1)
        if len(self._open) + len(self._departed) >= limits.total:
            self._refuse("connections_max", f"--connections-max allows {limits.total}")
        elif self._count_by_host[host] >= (limit := limits.of_host(host)):
            self._refuse("per_ip", f"max.connections.per.ip allows {limit} from {host}")
        elif admitted_s > now_s + ADMISSION_DELAY_S_MAX:
            self._refuse("rate", f"max.connection.creation.rate allows {limits.per_s} per second")
        else:
            self._open[connection] = host
            self._count_by_host[host] += 1
            self._admitted_s = admitted_s
            self._nobody.clear()
            self.arrivals += 1
            return max(0.0, admitted_s - now_s)
        return None

    def has_file_for(self, descriptor: int) -> bool:
        """Whether a new client's socket leaves enough files. If not, the caller must close it."""
        if not is_reserved(descriptor):
            return True
        self._refuse(
            "open_files",
            f"the process may open only {open_files_max()} files; raise that limit (ulimit -n, "
            "or LimitNOFILE in systemd)",
        )
        return False

    def _refuse(self, limit: str, reason: str) -> None:
        self.refusals[limit] += 1
        if (since := self.throttle.suffix(limit, asyncio.get_running_loop().time())) is not None:
            logger.warning("refused a connection: %d are open, and %s%s", self.count, reason, since)

    def is_new(self, host: str, unserved: str) -> bool:
        """Record an unsupported request, and return whether it is new for this host."""
        if (host, unserved) in self._unserved:
            return False
        if len(self._unserved) >= UNSERVED_MAX:
            self._unserved.clear()
        self._unserved.add((host, unserved))
        return True

    def begin(self) -> None:
        """Start the requests that were waiting for journal recovery."""
        self.is_ready = True
        for connection in self._all():
            connection.resume()

    def leave(self, connection: TrackedConnection, held_bytes: int) -> None:
        """Record a disconnect, and release the memory that unfinished requests do not need.

        The client's requests may still be running. Call `remove` when they are done.
        """
        if connection in self._open:
            host = self._open.pop(connection)
            self._count_by_host[host] -= 1
            if not self._count_by_host[host]:
                del self._count_by_host[host]
            self._departed[connection] = None
        self._stalled.pop(connection, None)
        if connection is self._favored:
            self._end_favor()
        self.release(held_bytes)

    def remove(self, connection: TrackedConnection, held_bytes: int) -> None:
        """Remove a disconnected client's connection once its last request is done."""
        self._departed.pop(connection, None)
        self.release(held_bytes)
        if not self._open and not self._departed:
            self._nobody.set()

    def hold(self, size: int) -> bool:
        """Add `size` bytes to the memory usage, and return `is_full`."""
        self._held_bytes += size
        return self._held_bytes > self._settings.memory_bytes_max

    def release(self, size: int) -> None:
        """Subtract `size` bytes from the memory usage, undoing a `hold`."""
        self._held_bytes -= size
        assert self._held_bytes >= 0, "only bytes that were held are released"
        if self._favored is not None and not self.is_full:
            self._end_favor()
        elif self._stalled:
            self._wake()

    def may_read(self, connection: TrackedConnection) -> bool:
        """Whether this connection may read more. If not, its `resume` is called later."""
        if connection is self._favored:
            # A busy producer always has the start of its next request, so that tells nothing.
            is_active = bool(connection.active_requests())
            self._has_favored_request |= is_active or not connection.has_partial_request()
            excess_bytes = self._held_bytes - self._settings.memory_bytes_max
            if self._has_favored_request and not (is_active and excess_bytes > EXCESS_BYTES_MAX):
                self._end_favor()
        if not self.is_full:
            return True
        if (
            self._favored is None
            and connection.has_partial_request()
            and not connection.active_requests()
        ):
            self._favor(connection)
        if connection is self._favored and not self._has_favored_request:
            return True
        self._stalled[connection] = None
        return False

    @property
    def count(self) -> int:
        """The number of connected clients."""
        return len(self._open)

    @property
    def held_bytes(self) -> int:
        """The bytes of in-flight requests and unsent responses."""
        return self._held_bytes

    @property
    def is_full(self) -> bool:
        """Whether memory usage exceeds the limit."""
        return self._held_bytes > self._settings.memory_bytes_max

    @property
    def answer_bytes_max(self) -> int:
        """The recommended maximum response size: a quarter of the free memory, up to a limit."""
        size_bytes = (self._settings.memory_bytes_max - self._held_bytes) // 4
        if size_bytes >= self._settings.fetch_bytes_max:
            return self._settings.fetch_bytes_max
        return size_bytes if size_bytes > 0 else 0  # noqa: FURB136 -- `max` is a slow call

    async def sweep(self) -> None:
        """Close idle and stalled connections, until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(SWEEP_INTERVAL_S)
            async for connections in slices(self._all()):
                now_s = loop.time()
                for connection in connections:
                    connection.check_timeouts(now_s)

    def end(self, principal: str) -> int:
        """Close a deleted user's connections, and return how many were closed."""
        return self._end(
            [connection for connection in self._open if connection.logged_in_as == principal]
        )

    def end_all(self) -> None:
        """Close all connections."""
        self._end(list(self._open))

    def open_at(self, port: int) -> list[TrackedConnection]:
        """Return the open connections to a port. Any thread may call this."""
        return [entry for entry in list(self._open) if entry.peer.listener.port == port]

    def end_at(self, port: int) -> int:
        """Close all connections to a port, and return how many were closed."""
        return self._end(self.open_at(port))

    @staticmethod
    def _end(connections: Sequence[TrackedConnection]) -> int:
        for connection in connections:
            connection.abort()
        return len(connections)

    def active_requests(self) -> list[str]:
        """Return the APIs of all requests in progress."""
        return [api for connection in self._all() for api in connection.active_requests()]

    def stop_reading(self) -> None:
        """Take no further requests. Each connection closes once it has sent its responses."""
        self.is_ending = True
        for connection in self._all():
            connection.stop()

    async def drain(self, patience_s: float) -> list[str]:
        """Finish received requests and close all connections; cancel requests after the timeout.

        Return the APIs of the cancelled requests.
        """
        self.stop_reading()
        try:
            async with asyncio.timeout(patience_s):
                await self._nobody.wait()
        except TimeoutError:
            cancelled = self.active_requests()
            self.cancel_all()
            return cancelled
        return []

    def cancel_all(self) -> None:
        """Close all connections, cancel their requests, and admit no further connection."""
        self.is_ending = True
        for connection in self._all():
            connection.cancel()

    def _all(self) -> list[TrackedConnection]:
        return [*self._open, *self._departed]

    def _favor(self, connection: TrackedConnection) -> None:
        self._favored, self._has_favored_request = connection, False
        loop = asyncio.get_running_loop()
        self._favored_until = loop.call_later(FAVORED_TIMEOUT_S, self._expire_favor, connection)

    def _expire_favor(self, connection: TrackedConnection) -> None:
        if self._has_favored_request or connection.active_requests():
            self._end_favor()  # The request may wait for minutes, as JoinGroup does.
        else:
            connection.abort()

    def _end_favor(self) -> None:
        assert self._favored_until is not None, "a favoured connection has a deadline"
        self._favored = None
        self._favored_until.cancel()
        self._wake()

    def _wake(self) -> None:
        """Resume stalled connections. If memory is full, stop once one of them is favored."""
        for connection in list(self._stalled):
            if self.is_full and self._favored is not None:
                break
            if connection in self._stalled:
                del self._stalled[connection]
                connection.resume()
