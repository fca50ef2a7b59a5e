"""Collects the protocol errors of a run, each with the offending line and the remedy.

A protocol error never changes the verdict by itself. It explains why operations failed.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import msgspec

from tidings.challenge.checker.history import Event
from tidings.challenge.workbench.exchanges import Exchange, RecentExchanges
from tidings.challenge.workbench.node_logs import NodeLog

ERRORS_MAX: Final = 20
"""Maximum number of distinct protocol errors that are kept."""

UNANSWERED_MAX: Final = 1000
"""Maximum number of timed-out requests that are kept."""

LINE_CHARS_MAX: Final = 300
"""Longer lines are truncated."""

_READS_OR_WRITES: Final = ("send", "poll", "txn")

_NO_REPLY: Final = "did not reply to this request in time"

_HANDLER_ADVICE: Final = (
    "A handler raised an error, which may be the cause. Reply to every request, with an error "
    "message if the handler fails."
)

_DEADLOCK_ADVICE: Final = (
    "The handler returned without a reply on stdout, or it is still waiting. Look for a deadlock: "
    "a lock that is held across a request to another node or service, or a wait for a reply while "
    "nothing reads stdin."
)


class ProtocolError(msgspec.Struct, kw_only=True):
    """One kind of protocol violation, with its first occurrence."""

    node: str
    problem: str
    """A phrase to print after the node's name, such as "wrote an empty line"."""
    line: str
    advice: str
    count: int = 1
    stderr: str = ""
    """The lines of the node's stderr that may explain the error, after a heading."""
    exchanges: str = ""
    """The node's requests to services that may explain the error, each after a heading."""

    def __str__(self) -> str:
        times = f" ({self.count:,} times)" if self.count > 1 else ""
        lines = *self.exchanges.splitlines(), *self.stderr.splitlines()
        quotes = "".join(f"\n  {line}" for line in lines)
        return f"{self.node} {self.problem}{times}:\n    {self.line}\n  {self.advice}{quotes}"


class Diagnostics:
    """Counts protocol errors by problem.

    Args:
        on_new_error: Called with the first occurrence of each problem.

    Attributes:
        unanswered: The node and line of each request that timed out, by client and `msg_id`.
        exchanges: Each node's latest requests to services.
    """

    def __init__(self, on_new_error: Callable[[ProtocolError], None] | None = None) -> None:
        self._on_new_error = on_new_error
        self._errors: dict[str, ProtocolError] = {}
        self.unanswered: dict[tuple[str, int], tuple[str, bytes]] = {}
        self.exchanges: defaultdict[str, RecentExchanges] = defaultdict(RecentExchanges)

    @property
    def errors(self) -> list[ProtocolError]:
        """The errors in order of first occurrence."""
        return list(self._errors.values())

    def report(
        self,
        node: str,
        problem: str,
        line: bytes,
        advice: str,
        stderr: str = "",
        *,
        exchanges: str = "",
    ) -> None:
        """Count an error. Only the first line with each `problem` is kept."""
        if problem in self._errors:
            self._errors[problem].count += 1
        elif len(self._errors) < ERRORS_MAX:
            error = ProtocolError(
                node=node,
                problem=problem,
                line=excerpt(line),
                advice=advice,
                stderr=stderr,
                exchanges=exchanges,
            )
            self._errors[problem] = error
            if self._on_new_error is not None:
                self._on_new_error(error)

    def record_timeout(self, client: str, msg_id: int, node: str, request: bytes) -> None:
        """Remember a request that `node` did not answer in time."""
        if len(self.unanswered) < UNANSWERED_MAX:
            self.unanswered[client, msg_id] = (node, request)

    def report_node_errors(self, logs: Mapping[str, NodeLog], *, has_faults: bool) -> None:
        """Report a node's first stack trace, and a timeout that no fault or other error explains.

        Args:
            logs: The stderr of each node.
            has_faults: Whether the run had faults, under which sound nodes time out too.
        """
        timeouts = [] if has_faults or self._errors else list(self.unanswered.values())
        failed = next((node for node, log in logs.items() if log.stack_trace), None)
        request = next((line for node, line in timeouts if node == failed), None)
        if failed is not None:
            log = logs[failed]
            trace = _quote(f"The first stack trace in {log.path}:", log.stack_trace)
            if request is None:
                advice = "Fix or handle this error."
                self.report(failed, "printed a stack trace", log.stack_trace[0], advice, trace)
            else:
                self.report(failed, _NO_REPLY, request, _HANDLER_ADVICE, trace)
                return
        if timeouts:
            node, request = timeouts[0]
            self._report_timeout(node, request, logs[node])

    def _report_timeout(self, node: str, request: bytes, log: NodeLog) -> None:
        last, retried = self.exchanges[node].last_and_retried()
        quotes = []
        if retried is not None and retried != last:
            quotes.append(_quote_exchange("Its most repeated failure", retried))
        if last is not None:
            quotes.append(_quote_exchange("Its last exchange", last))
        advice = _DEADLOCK_ADVICE if retried is None else retried.advice()
        tail = _quote(f"The last lines of {log.path}:", log.last_lines)
        self.report(node, _NO_REPLY, request, advice, tail, exchanges="\n".join(quotes))

    def report_empty_keys(self, history: Iterable[Event], node_of: Callable[[Event], str]) -> None:
        """Report the keys that polls returned although they never got a record."""
        first_polls: dict[str, Event] = {}
        keys_with_records = set()
        for event in history:
            if event.type != "ok" or event.f not in _READS_OR_WRITES:
                continue
            for step in event.value:
                if step[0] == "send":
                    keys_with_records.add(step[1])
                    continue
                for key, records in step[1].items():
                    first_polls.setdefault(key, event)
                    if records:
                        keys_with_records.add(key)
        for key, event in first_polls.items():
            if key not in keys_with_records:
                self.report(
                    node_of(event),
                    "returned a key that never got a record",
                    msgspec.json.encode({"type": "poll_ok", "msgs": {key: []}}),
                    'Omit keys without records from "msgs". Maelstrom\'s checker crashes on a key '
                    "that stays empty, and its verdict is then :unknown.",
                )


def _quote_exchange(title: str, exchange: Exchange) -> str:
    times = "not repeated"
    if exchange.times > 1:
        times = f"{exchange.times:,} times in its last {exchange.among:,} requests"
    lines = b"request " + exchange.request, b"reply   " + exchange.reply
    return _quote(f"{title} with {exchange.service} ({times}):", lines)


def _quote(heading: str, lines: Sequence[bytes]) -> str:
    indented = (f"  {excerpt(line.expandtabs(4))}" for line in lines)
    return "\n".join([heading, *indented]) if lines else "The node printed nothing to stderr."


def excerpt(line: bytes) -> str:
    """Return the start of a line as a string, with invisible characters escaped."""
    text = line[: 4 * LINE_CHARS_MAX].decode(errors="replace")
    if len(text) > LINE_CHARS_MAX:
        text = text[:LINE_CHARS_MAX] + "…"
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
