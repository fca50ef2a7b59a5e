"""Runs a node as a process that exchanges JSON lines on stdin and stdout.

Each process has its own process group, so that its children exit with it and Ctrl-C reaches only
the workbench. An exit or an unacceptable line becomes a `NodeFailed` that includes the end of the
node's stderr. The exception is a message to or from a closed client: as in Maelstrom, it mutes the
node, and all further output is ignored.
"""

import asyncio
import contextlib
import signal
from collections.abc import Callable, Sequence
from typing import BinaryIO, Final, cast

import msgspec

from tidings.challenge.workbench.diagnostics import Diagnostics, excerpt
from tidings.challenge.workbench.envelope import MalformedMessage, format_line, parse_line
from tidings.challenge.workbench.network import ClientClosed, Envelope, UnknownAddress
from tidings.system.process_group import ProcessGroup
from tidings.system.shielding import shielded
from tidings.types import Json

LINE_BYTES_MAX: Final = 16 * 2**20
"""Maximum length of a line on a node's stdout."""

STDIN_BYTES_MAX: Final = 64 * 2**20
"""Maximum input buffered for a node that does not read. Further messages are dropped."""

LOG_BYTES_MAX: Final = 64 * 2**20
"""Maximum size of a node's log file."""

STDERR_TAIL_BYTES: Final = 2000
"""How much of a node's stderr a failure shows."""

TERMINATION_S: Final = 2.0
"""The grace period between SIGTERM and SIGKILL."""

DRAIN_S: Final = 3.0
"""How long a node has to flush its output and exit after its stdin is closed."""

PIPE_CLOSE_S: Final = 1.0
"""How long to wait for the remaining output of a process that has exited."""

_NEWLINE_ADVICE: Final = "End every message with a newline, and then flush stdout."


class NodeFailed(Exception):
    """A node violated the protocol or exited. The message says how, and shows its stderr."""


class NodeProcess(asyncio.SubprocessProtocol):
    """One incarnation of a node. Start it with `start_process`.

    Args:
        node_id: The node's name.
        send: Called with each message that the node writes.
        fail: Called when the node fails.
        mute: Called with the name of a closed client when the node replies to it.
        diagnostics: Collects the protocol errors that do not end the run.
        log: Receives the node's stderr.
        echo: Called with each line of the node's stderr.
    """

    def __init__(
        self,
        node_id: str,
        *,
        send: Callable[[Envelope], None],
        fail: Callable[[NodeFailed], None],
        mute: Callable[[str], None],
        diagnostics: Diagnostics,
        log: BinaryIO,
        echo: Callable[[str], None] | None,
    ) -> None:
        self.node_id = node_id
        self._send = send
        self._fail = fail
        self._mute = mute
        self._diagnostics = diagnostics
        self._log = log
        self._echo = echo
        self._loop = asyncio.get_running_loop()
        self.group: ProcessGroup
        """The node's process and its children, once it is started."""
        self._transport: asyncio.SubprocessTransport | None = None
        self._stdin: asyncio.WriteTransport | None = None
        self._exited = self._loop.create_future()
        # Set once the workbench stops the process, so that its exit is not a failure.
        self._is_stopping = False
        self._is_draining = False
        self._is_muted = False
        # Lines for stdin, written together at the end of this loop iteration.
        self._outgoing: list[bytes] = []
        # The unterminated line on stdout, and the number of lines before it.
        self._partial = b""
        self._line_count = 0
        self._stderr_tail = b""

    def receive(self, message: Envelope) -> None:
        """Queue `message` for the node's stdin."""
        if not self._outgoing:
            self._loop.call_soon(self._flush)
        self._outgoing.append(format_line(message))

    async def kill(self) -> None:
        """Kill the process, as a crash would, and wait for it to exit."""
        self._is_stopping = True
        self.group.kill()
        await shielded(self._exited)

    async def stop(self) -> None:
        """Stop the process with SIGTERM, then SIGKILL, and wait for it to exit."""
        self._is_stopping = True
        self.group.send(signal.SIGTERM)
        self.group.pause(is_paused=False)
        try:
            async with asyncio.timeout(TERMINATION_S):
                await shielded(self._exited)
        except TimeoutError:
            await self.kill()

    async def drain(self) -> None:
        """Close stdin, and report replies that lacked a newline or were never flushed.

        Most programs exit at the end of their input and flush stdout as they do, which reveals
        the replies that were stuck in their buffers. The node is unusable afterwards.
        """
        if self._is_stopping or self._is_muted:
            return
        self._is_stopping = self._is_draining = True
        line_count = self._line_count
        if self._stdin is not None:
            self._stdin.close()
            self._stdin = None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_S):
                await shielded(self._exited)
        # A node that is still writing lines may just be in the middle of one.
        if self._line_count == line_count:
            self._check_unterminated_line()
        self._is_draining = False

    def with_stderr(self, text: str) -> str:
        """Return `text`, followed by the last lines of the node's stderr."""
        tail = self._stderr_tail.decode(errors="replace").strip()
        if not tail:
            return f"{text}\nIt printed nothing to stderr."
        lines = "\n".join(f"    {line}" for line in tail.splitlines())
        return f"{text}\nIts last lines on stderr ({self._log.name}):\n{lines}"

    # The callbacks of `asyncio.SubprocessProtocol`.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport."""
        self._transport = cast("asyncio.SubprocessTransport", transport)
        self.group.id = self._transport.get_pid()
        self._stdin = cast("asyncio.WriteTransport", self._transport.get_pipe_transport(0))

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        """Handle output on stdout or stderr."""
        if fd == 1:
            self._read_stdout(data)
        else:
            self._read_stderr(data)

    def pipe_connection_lost(self, fd: int, exc: Exception | None) -> None:
        """Stop writing if stdin was closed."""
        del exc
        if fd == 0:
            self._stdin = None

    def process_exited(self) -> None:
        """Kill the remaining children. Some output may still be in the pipes."""
        self.group.kill()
        self.group.release()
        self._loop.call_later(PIPE_CLOSE_S, self._finish)

    def connection_lost(self, exc: Exception | None) -> None:
        """Clean up after the process has exited and all of its output has been read."""
        del exc
        self._finish()

    def _finish(self) -> None:
        if self._exited.done():
            return
        assert self._transport is not None
        self._exited.set_result(None)
        self._transport.close()
        if not self._is_stopping:
            self._check_unterminated_line()
            self._abort(f"exited unexpectedly with {_status(self._transport.get_returncode())}")

    def _flush(self) -> None:
        lines = b"\n".join(self._outgoing) + b"\n"
        self._outgoing.clear()
        stdin = self._stdin
        if stdin is not None and stdin.get_write_buffer_size() + len(lines) <= STDIN_BYTES_MAX:
            stdin.write(lines)

    def _read_stdout(self, data: bytes) -> None:
        *lines, self._partial = (self._partial + data).split(b"\n")
        self._line_count += len(lines)
        for line in lines:
            if self._is_draining:
                self._check_unflushed_line(line)
            elif not self._is_stopping and not self._is_muted:
                self._read_line(line)
        if len(self._partial) > LINE_BYTES_MAX:
            line, self._partial = self._partial, b""
            self._reject(line, f"wrote a line of more than {LINE_BYTES_MAX} bytes", _NEWLINE_ADVICE)

    def _read_line(self, line: bytes) -> None:
        try:
            message, has_trailing_text = parse_line(line)
            self._send(message)
        except MalformedMessage as error:
            self._reject(line, error.problem, error.advice)
            return
        except UnknownAddress as error:
            self._reject(
                line,
                f'wrote a message whose "{error.field}" does not exist',
                'Set "src" to the "node_id" from init. Set "dest" to the "src" of the request, to '
                'one of "node_ids", or to a service such as "lin-kv".',
            )
            return
        except ClientClosed as error:
            self._diagnostics.report(
                self.node_id,
                "wrote a message that refers to a closed client",
                line,
                'Reply once to each request, within 5 s, and to the "src" of that request. The '
                "client that sends init is closed after init_ok. After a restart, ignore the "
                'requests whose envelope has a lower "id" than that of init.',
            )
            self._is_muted = True
            self._mute(error.client)
            return
        if has_trailing_text:
            advice = f"Maelstrom ignores the rest of the line. {_NEWLINE_ADVICE}"
            self._diagnostics.report(self.node_id, "wrote text after a message", line, advice)
        if message.dest == self.node_id != message.src and _in_reply_to(message) is not None:
            advice = 'Swap "src" and "dest": a reply goes to the "src" of the request.'
            self._diagnostics.report(self.node_id, "sent a reply to itself", line, advice)

    def _check_unflushed_line(self, line: bytes) -> None:
        try:
            message = parse_line(line).message
        except MalformedMessage:
            return
        msg_id = _in_reply_to(message)
        if type(msg_id) is int and (message.dest, msg_id) in self._diagnostics.unanswered:
            self._diagnostics.report(
                self.node_id,
                "wrote a reply only after its stdin was closed",
                line,
                "Flush stdout after every message. Handle each line as it arrives, without waiting "
                "for the end of the input.",
            )

    def _check_unterminated_line(self) -> None:
        if self._partial.strip():
            problem = "wrote to stdout without a newline"
            self._diagnostics.report(self.node_id, problem, self._partial, _NEWLINE_ADVICE)

    def _read_stderr(self, data: bytes) -> None:
        self._stderr_tail = (self._stderr_tail + data)[-STDERR_TAIL_BYTES:]
        if self._log.tell() + len(data) <= LOG_BYTES_MAX:
            self._log.write(data)
        if self._echo is not None:
            for line in data.decode(errors="replace").splitlines():
                self._echo(f"{self.node_id}: {line}")

    def _reject(self, line: bytes, problem: str, advice: str) -> None:
        self._abort(f"{problem}:\n    {excerpt(line)}\n{advice}")

    def _abort(self, problem: str) -> None:
        if self._is_stopping:
            return
        self._is_stopping = True
        self.group.kill()
        self._fail(NodeFailed(self.with_stderr(f"node {self.node_id} {problem}")))


def _in_reply_to(message: Envelope) -> Json:
    return msgspec.json.decode(message.body).get("in_reply_to")


def _status(returncode: int | None) -> str:
    if returncode is not None and returncode < 0:
        return f"signal {signal.Signals(-returncode).name}"
    return f"status {returncode}"


async def start_process(process: NodeProcess, command: Sequence[str]) -> None:
    """Start `command` as a subprocess, and connect it to `process`.

    Raises:
        NodeFailed: The command could not be executed.
    """
    process.group = group = ProcessGroup()
    try:
        await asyncio.get_running_loop().subprocess_exec(
            lambda: process, *command, start_new_session=True, preexec_fn=group.registration()
        )
    except OSError as error:
        group.release()
        raise NodeFailed(
            f"node {process.node_id} did not start: {error.strerror} ({command[0]}).\n"
            "--bin must name an executable file. A script needs a valid shebang line (#!…)."
        ) from error


def first_failure(failures: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first exception in a possibly nested group."""
    first = failures.exceptions[0]
    return first_failure(first) if isinstance(first, BaseExceptionGroup) else first
