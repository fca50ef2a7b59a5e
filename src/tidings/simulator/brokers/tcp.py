"""TCP on virtual time: byte streams between simulated processes.

Bytes arrive in order, but may be delayed, split into different segments, or lost. The sender learns
of a loss late or never. A cut link holds bytes back until it is repaired or the sender times out.
When a process ends, its connections are reset. If its host is gone too, the peer notices only when
it sends something after the host has returned (a half-open connection).
"""

import asyncio
import errno
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple

from tidings.simulator.brokers.process import (
    ProcessLoop,
    ProtocolFactory,
    SimulatedProcess,
    current_process,
)
from tidings.simulator.faults.tcp_fault_model import RETRANSMIT_S, TcpFaultModel
from tidings.simulator.trace import Trace
from tidings.simulator.world import Links

GIVE_UP_S: Final = 6.0
"""How long an endpoint waits for an acknowledgement before it closes the connection."""

BUFFER_BYTES: Final = 64 * 1024
"""The maximum number of bytes in flight. Further bytes wait in the sender's write buffer."""

FIRST_PORT: Final = 40_000
"""The first ephemeral port."""

Address = tuple[str, int]


class _End(NamedTuple):
    """The last segment of a stream. An error means that the connection was reset."""

    error: OSError | None


def _reset() -> ConnectionResetError:
    return ConnectionResetError(errno.ECONNRESET, "connection reset by peer")


class SimTransport(asyncio.Transport):
    """One end of a connection."""

    def __init__(
        self, network: TcpNetwork, process: SimulatedProcess, own: Address, other: Address
    ) -> None:
        super().__init__({"peername": other, "sockname": own})
        self.process = process
        self.peer: SimTransport
        self.is_lost = False
        # Whether the network drops all that it sends, without telling either end.
        self.is_silenced = False
        # Whether `connection_lost` of the protocol was called.
        self._is_gone = False
        self._network = network
        self._protocol: Any = None
        self._stream = _Stream(network, self)
        self._is_closing = False
        self._is_reading = True
        self._is_full = False
        # Bytes that arrived while reading was paused.
        self._unread: deque[bytes | _End] = deque()

    # Called by protocols ------------------------------------------------------------------------

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """See `asyncio`."""
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        """See `asyncio`."""
        protocol: asyncio.BaseProtocol = self._protocol
        return protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """See `asyncio.WriteTransport.write`.

        Like uvloop (used in production), raises RuntimeError on a closed transport.
        """
        if self._is_gone:
            raise RuntimeError("unable to write: the transport is closed")
        if self._is_closing or self.is_lost or not data:
            return
        self._stream.send(bytes(data))
        if not self._is_full and self.get_write_buffer_size() > BUFFER_BYTES:
            self._is_full = True
            self._protocol.pause_writing()

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        """See `asyncio`."""
        self.write(b"".join(list_of_data))

    def get_write_buffer_size(self) -> int:
        """See `asyncio`. Counts the bytes that do not fit into the kernel's buffers."""
        return max(0, self._stream.size_bytes - BUFFER_BYTES)

    def is_closing(self) -> bool:
        """See `asyncio`; connections that a run leaves open need no closing."""
        loop = self._network.loop
        return self._is_closing or self.process.is_over or loop.is_ending or loop.is_closed()

    def close(self) -> None:
        """See `asyncio`."""
        self._finish(_End(None))

    def abort(self) -> None:
        """See `asyncio`."""
        self._finish(_End(_reset()))

    def _finish(self, end: _End) -> None:
        if not self._is_closing:
            self._stream.send(end)
            self.lose(None)

    def is_reading(self) -> bool:
        """See `asyncio`."""
        return self._is_reading

    def pause_reading(self) -> None:
        """See `asyncio`."""
        self._is_reading = False

    def resume_reading(self) -> None:
        """See `asyncio`."""
        self._is_reading = True
        while self._is_reading and self._unread:
            self._hand_over(self._unread.popleft())

    # Called by the network ----------------------------------------------------------------------

    def lose(self, error: OSError | None) -> None:
        """Mark the connection as lost, so that this endpoint stops sending and receiving."""
        if self.is_lost:
            return
        self.is_lost = self._is_closing = True
        self._network.forget(self)
        if self._protocol is not None and not self.process.is_over:
            loop = self._network.loop
            loop.call_soon(self._report_lost, error, context=self.process.context)

    def _report_lost(self, error: OSError | None) -> None:
        try:
            self._protocol.connection_lost(error)
        finally:
            self._is_gone = True

    def take(self, segment: bytes | _End) -> None:
        """Receive a segment. Runs in the receiving process."""
        if self.is_lost or self.process.is_over:
            return
        if self._is_reading and not self._unread and self._protocol is not None:
            self._hand_over(segment)
        else:
            self._unread.append(segment)

    def _hand_over(self, segment: bytes | _End) -> None:
        if self.is_lost:
            return
        if isinstance(segment, bytes):
            self.peer.note_read(len(segment))
            self._protocol.data_received(segment)
        elif segment.error is not None:
            self.lose(segment.error)
        elif not self._protocol.eof_received():
            self.close()

    def note_read(self, size_bytes: int) -> None:
        """Free write buffer space after the peer has read `size_bytes` bytes."""
        self._stream.size_bytes -= size_bytes
        if self._is_full and not self.get_write_buffer_size() and not self.is_lost:
            self._is_full = False
            loop = self._network.loop
            loop.call_soon(self._protocol.resume_writing, context=self.process.context)


class _Stream:
    """One direction of a connection."""

    def __init__(self, network: TcpNetwork, sender: SimTransport) -> None:
        self._network = network
        self._sender = sender
        # The segments in flight, in order, with their arrival times.
        self._segments: deque[tuple[float, bytes | _End]] = deque()
        self._last_s = 0.0
        self.size_bytes = 0

    def send(self, segment: bytes | _End) -> None:
        """Send a segment."""
        network, sender = self._network, self._sender
        if sender.process.is_over:
            return
        if isinstance(segment, bytes):
            self.size_bytes += len(segment)
            if network.fault_model.resets():
                network.trace.add(sender.process.host, "connection breaks")
                network.call_later(0, partial(sender.peer.lose, _reset()))
                network.call_later(0, partial(sender.lose, _reset()))
                return
            first = network.fault_model.split(len(segment))
            if first:
                self._put(segment[:first])
                segment = segment[first:]
        self._put(segment)

    def _put(self, segment: bytes | _End) -> None:
        network = self._network
        now = network.loop.time()
        self._last_s = max(self._last_s, now + network.fault_model.segment_delay_s())
        self._segments.append((self._last_s, segment))
        if len(self._segments) == 1:
            network.call_later(self._last_s - now, self._arrive)

    def _arrive(self) -> None:
        """Deliver the first segment, unless the link is cut."""
        network, receiver = self._network, self._sender.peer
        if self._sender.is_silenced:
            self._segments.clear()
            return
        if receiver.is_lost and not receiver.process.is_over:
            # The peer is closed, and answers every segment with a reset.
            self._segments.clear()
            network.reset_soon(self._sender)
            return
        if not network.passes(self._sender.process.host, receiver.process.host):
            network.hold_back(self._sender, self._arrive_again)
            return
        if receiver.process.is_over:
            self._segments.clear()
            network.reset_soon(self._sender)
            return
        _, segment = self._segments.popleft()
        network.loop.call_soon(receiver.take, segment, context=receiver.process.context)
        self._arrive_again()

    def _arrive_again(self) -> None:
        if self._segments:
            at_s, _ = self._segments[0]
            self._network.call_later(max(0, at_s - self._network.loop.time()), self._arrive)


class TcpListening:
    """A stand-in for a listening socket and its server."""

    def __init__(self, network: TcpNetwork, process: SimulatedProcess, address: Address) -> None:
        self.process = process
        self.factory: ProtocolFactory | None = None
        self._network = network
        self._address = address

    def getsockname(self) -> Address:
        """See `socket`."""
        return self._address

    def serve(self, factory: ProtocolFactory) -> None:
        """See `Listening`."""
        self.factory = factory

    def close(self) -> None:
        """See `Listening`."""
        self.factory = None
        self._network.listening.pop(self._address, None)


class TcpNetwork(Links):
    """The simulated network, with all connections and listening sockets."""

    def __init__(self, loop: ProcessLoop, fault_model: TcpFaultModel, trace: Trace) -> None:
        super().__init__()
        self.loop = loop
        self.fault_model = fault_model
        self.trace = trace
        # Hosts that are down and do not respond at all.
        self.vanished: dict[str, None] = {}
        self.listening: dict[Address, TcpListening] = {}
        self._ends: dict[SimTransport, None] = {}
        # For each transport with a held-back stream: when it stalled, and the resume callback.
        self._held_back: dict[SimTransport, tuple[float, Callable[[], object]]] = {}
        self._next_port = FIRST_PORT
        loop.connect = self.connect

    def call_later(self, delay_s: float, do: Callable[[], object]) -> None:
        """Call a function outside all processes."""
        self.loop.call_later(delay_s, do, context=self.loop.outside)

    def reset_soon(self, end: SimTransport) -> None:
        """Schedule a reset for an endpoint whose peer is gone."""
        self.call_later(self.fault_model.segment_delay_s(), partial(end.lose, _reset()))

    def passes(self, source: str, receiver: str) -> bool:
        """Whether the link from one host to another is up."""
        return (source, receiver) not in self.cut and receiver not in self.vanished

    # Connecting ---------------------------------------------------------------------------------

    def listen(self, host: str, port: int) -> TcpListening:
        """Bind an address for the calling process; port 0 picks a free one.

        Raises:
            OSError: The address is in use.
        """
        if port == 0:
            port = self._new_port()
        if (host, port) in self.listening:
            raise OSError(errno.EADDRINUSE, "address in use")
        listening = TcpListening(self, current_process(), (host, port))
        self.listening[host, port] = listening
        return listening

    def _new_port(self) -> int:
        self._next_port += 1
        return self._next_port

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int
    ) -> tuple[asyncio.Transport, asyncio.BaseProtocol]:
        """Connect the calling process to a host.

        Raises:
            OSError: The connection was refused or timed out.
        """
        process = current_process()
        own = (process.host, self._new_port())
        client = SimTransport(self, process, own, (host, port))
        response: asyncio.Future[None] = self.loop.create_future()
        delay_s = self.fault_model.segment_delay_s()
        until_s = self.loop.time() + GIVE_UP_S
        self.call_later(
            delay_s, partial(self._request_connection, client, (host, port), response, until_s)
        )
        try:
            await response
        except asyncio.CancelledError:
            if hasattr(client, "peer"):
                client.abort()
            client.is_lost = True
            raise
        if client.is_lost:
            raise _reset()
        protocol = factory()
        client.set_protocol(protocol)
        protocol.connection_made(client)
        if client.is_reading():
            client.resume_reading()
        return client, protocol

    def _request_connection(
        self, client: SimTransport, address: Address, response: asyncio.Future[None], until_s: float
    ) -> None:
        """Deliver a connection request to its host."""
        source, host = client.process.host, address[0]
        if response.done() or client.process.is_over:
            return
        if not self.passes(source, host) or not self.passes(host, source):
            if self.loop.time() > until_s:
                response.set_exception(TimeoutError(errno.ETIMEDOUT, "connection timed out"))
            else:
                again = partial(self._request_connection, client, address, response, until_s)
                self.call_later(RETRANSMIT_S, again)
            return
        listening = self.listening.get(address)
        delay_s = self.fault_model.segment_delay_s()
        if listening is None or listening.factory is None:
            refusal = ConnectionRefusedError(errno.ECONNREFUSED, "connection refused")
            self.call_later(delay_s, partial(_notify, response, refusal))
            return
        own = client.get_extra_info("sockname")
        server = SimTransport(self, listening.process, address, own)
        client.peer, server.peer = server, client
        self._ends[client] = self._ends[server] = None
        context = listening.process.context
        self.loop.call_soon(self._accept, listening, server, context=context)
        self.call_later(delay_s, partial(_notify, response, None))

    def _accept(self, listening: TcpListening, server: SimTransport) -> None:
        if listening.factory is None or server.is_lost:
            server.abort()
            return
        protocol = listening.factory()
        server.set_protocol(protocol)
        protocol.connection_made(server)

    # Trouble ------------------------------------------------------------------------------------

    def silence_connection(self, rng: Random) -> None:
        """Make a random connection vanish, as a firewall does that has forgotten it."""
        if self._ends:
            end = rng.choice(list(self._ends))
            end.is_silenced = end.peer.is_silenced = True
            self.trace.count("connection vanished")
            self.trace.add(end.process.host, "connection vanishes", end.peer.process.host)

    def hold_back(self, sender: SimTransport, resume: Callable[[], object]) -> None:
        """Hold back a stream until its link is repaired or its sender times out."""
        now = self.loop.time()
        self.trace.count("message-cut-off")
        self._held_back[sender] = (now, resume)
        self.call_later(GIVE_UP_S, partial(self._time_out, sender, now))

    def _time_out(self, sender: SimTransport, since_s: float) -> None:
        held = self._held_back.get(sender)
        if held is not None and held[0] == since_s:
            del self._held_back[sender]
            self.trace.count("connection timed out")
            sender.lose(TimeoutError(errno.ETIMEDOUT, "no answer"))

    def repair(self) -> None:
        """Resume the held-back streams whose links are up."""
        for sender in list(self._held_back):
            if self.passes(sender.process.host, sender.peer.process.host):
                _, resume = self._held_back.pop(sender)
                self.call_later(self.fault_model.retransmit_s(), resume)

    def end(self, process: SimulatedProcess, *, vanishes: bool) -> None:
        """Close all connections of a process, which must already be marked as ended."""
        if vanishes:
            self.vanished[process.host] = None
        for address, listening in list(self.listening.items()):
            if listening.process is process:
                del self.listening[address]
        for end in [end for end in self._ends if end.process is process]:
            del self._ends[end]
            self._held_back.pop(end, None)
            if not vanishes and self.passes(process.host, end.peer.process.host):
                self.reset_soon(end.peer)

    def come_back(self, host: str) -> None:
        """Make a vanished host reachable again."""
        self.vanished.pop(host, None)
        self.repair()

    def forget(self, end: SimTransport) -> None:
        """Stop tracking a closed endpoint."""
        self._ends.pop(end, None)


def _notify(response: asyncio.Future[None], error: OSError | None) -> None:
    if response.done():
        return
    if error is None:
        response.set_result(None)
    else:
        response.set_exception(error)
