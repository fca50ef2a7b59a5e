"""Formats the result of a run as plain text."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final

import msgspec

from tidings.challenge.checker.history import Event
from tidings.challenge.checker.verdict import Anomaly, Verdict
from tidings.challenge.workbench.diagnostics import ProtocolError
from tidings.challenge.workbench.figures import QUANTILES, Figures, MessageFigures
from tidings.types import Json

INSTANCES_SHOWN: Final = 3
EVENTS_SHOWN: Final = 8
PAIRS_SHOWN: Final = 8
MESSAGES_SHOWN: Final = 3
VALUE_CHARS: Final = 160

CRASH_NOTE: Final = "the test restarts its own clients; not an error"

NodeOf = Callable[[int | str], str | None]
"""Returns the node that a process talked to, if that is known."""


def verdict_line(causes: Sequence[str]) -> str:
    """Return the last line of a summary, given the result of `reasons`."""
    return f"INVALID: {', '.join(causes)}" if causes else "VALID"


def reasons(verdict: Verdict, availability: float | None = None) -> list[str]:
    """Return the reasons why a run is invalid, or an empty list.

    Args:
        verdict: The checker's verdict.
        availability: The fraction of all operations that must succeed. As in Maelstrom, this
            includes client crashes, which never do.
    """
    causes = [
        *count_anomalies(verdict),
        *(f"no {kind} succeeded" for kind in never_ok(verdict)),
    ]
    tallies = verdict.tallies.values()
    total = sum(tally.ok + tally.fail + tally.info for tally in tallies)
    ok_share = sum(tally.ok for tally in tallies) / total if total else 1.0
    if availability is not None and ok_share < availability:
        causes.append(f"{ok_share:.2%} of all operations succeeded, below {availability:.2%}")
    return causes


def count_anomalies(verdict: Verdict) -> list[str]:
    """Return the count and name of each anomaly that is not allowed, such as "3 unseen"."""
    return [f"{verdict.anomaly_counts[name]} {name}" for name in verdict.bad]


def commit_summary(commits: Verdict, *, is_strict: bool) -> str:
    """Summarize the check of committed offsets in one line."""
    lists = commits.tallies["list"].ok if "list" in commits.tallies else 0
    if commits.valid:
        return f"no anomalies in {lists:,} lists" if lists else "not checked: no list succeeded"
    summary = f"{', '.join(count_anomalies(commits))} in {lists:,} lists"
    if is_strict:
        return summary
    return f"{summary}. Maelstrom does not check this; --strict-commits makes it fatal."


def protocol_error_lines(errors: Sequence[ProtocolError]) -> Iterator[str]:
    """Format each protocol error with the offending line and the remedy."""
    for error in errors:
        yield f"protocol error: {error}"
        yield ""


def never_ok(verdict: Verdict) -> list[str]:
    """Return the kinds of operations that never succeeded.

    A log that never replies has no anomalies, but Maelstrom also considers such a run invalid.
    """
    return [kind for kind, tally in verdict.tallies.items() if kind != "crash" and tally.ok == 0]


def muted_lines(history: Sequence[Event]) -> Iterator[str]:
    """Yield lines that say which nodes were muted, when and why."""
    for event in history:
        if event.f == "start-mute" and event.error:
            yield f"from {event.time / 1e9:.1f} s on: {event.error}."


def anomaly_lines(
    verdict: Verdict, history: Sequence[Event], node_of: NodeOf = lambda _process: None
) -> Iterator[str]:
    """Format a few instances of each anomaly, with the operations that prove them."""
    for name, instances in verdict.anomalies.items():
        count = verdict.anomaly_counts[name]
        yield ""
        yield f"{name}: {count} found{'' if name in verdict.bad else ', which is allowed'}"
        for instance in instances[:INSTANCES_SHOWN]:
            yield f"  {instance.sentence}"
            yield from _event_lines(instance, history, node_of)
        if count > INSTANCES_SHOWN:
            yield f"  … and {count - INSTANCES_SHOWN} more"


def _event_lines(anomaly: Anomaly, history: Sequence[Event], node_of: NodeOf) -> Iterator[str]:
    for index in anomaly.event_indexes[:EVENTS_SHOWN]:
        event = history[bisect_left(history, index, key=lambda other: other.index)]
        node = node_of(event.process)
        client = f"{event.process!s:<5}" if node is None else f"{event.process!s:<3} on {node:<3}"
        offset = None if anomaly.key is None else event.requested_offsets.get(anomaly.key)
        request = "" if offset is None else f"  asked for offset {offset}"
        yield (
            f"    {event.index:>7}  {event.time / 1e9:9.3f} s  process {client} "
            f"{event.type:<6} {event.f:<6} {_show(event.value, anomaly)}{request}"
        )
    if len(anomaly.event_indexes) > EVENTS_SHOWN:
        yield f"    … and {len(anomaly.event_indexes) - EVENTS_SHOWN} more operations"


def _show(value: Json, anomaly: Anomaly) -> str:
    """Return the part of an operation's value that matters to `anomaly`."""
    if isinstance(value, list) and anomaly.key is not None:
        value = [_relevant(part, anomaly) for part in value]
    elif isinstance(value, dict):  # The offsets of a commit or list.
        value = {key: offset for key, offset in value.items() if key == anomaly.key}
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= VALUE_CHARS else text[:VALUE_CHARS] + "…"


def _relevant(part: Json, anomaly: Anomaly) -> Json:
    match part:
        case ["poll", dict(records)]:
            return [
                "poll",
                {
                    key: _near(pairs or [], anomaly)
                    for key, pairs in records.items()
                    if str(key) == anomaly.key
                },
            ]
        case ["send", key, _] if str(key) != anomaly.key:
            return "…"
        case _:
            return part


def _near(pairs: Sequence[Json], anomaly: Anomaly) -> Json:
    """Shorten a long poll to the (offset, message) pairs that `anomaly` names."""
    if len(pairs) <= PAIRS_SHOWN:
        return pairs
    messages = [*anomaly.messages[:MESSAGES_SHOWN], *anomaly.nearby_messages]
    offsets = anomaly.offsets[:MESSAGES_SHOWN]
    if anomaly.name == "lost-write":  # The poll may have begun too late.
        offsets.append(pairs[0][0])
    shown: list[Json] = []
    for is_named, run in groupby(pairs, lambda pair: pair[0] in offsets or pair[1] in messages):
        shown += run if is_named else ["…"]
    return shown


def figure_lines(figures: Figures) -> Iterator[str]:
    """Format the outcomes and latencies of each kind of operation, and the most frequent errors."""
    latency_names = "".join(f"{name:>10}" for name in QUANTILES)
    yield f"{'':<10}{'ok':>9}{'fail':>7}{'info':>7}{'available':>11}{latency_names}"
    for f, kind in figures.kinds.items():
        latencies = "".join(f"{ms:>7.1f} ms" for ms in kind.latencies_ms.values())
        details = CRASH_NOTE if f == "crash" else f"{kind.availability:>9.2%}{latencies}"
        yield f"{f:<10}{kind.ok:>9,}{kind.fail:>7,}{kind.info:>7,}  {details}"
    for text, count in figures.errors.items():
        yield f"{'not ok':<10}{count:>9,} times: {_shorten(text)}"


def message_lines(messages: MessageFigures) -> Iterator[str]:
    """Format the server message counts."""
    split = ", ".join(
        f"{peer} {count:.2f}" for peer, count in messages.per_operation_by_peer.items() if count
    )
    split = f" ({split})" if split else ""
    yield f"{'servers':<10}{messages.per_operation:>9.2f} messages per operation{split}"
    yield (
        f"{'messages':<10}{messages.total:>9,} sent: {messages.servers:,} between servers, "
        f"{messages.clients:,} with clients; {messages.lost:,} lost"
    )


def lag_lines(verdict: Verdict) -> Iterator[str]:
    """Format the worst poll lag."""
    lag = verdict.worst_realtime_lag
    if lag is not None:
        yield (
            f"{'worst lag':<10}{lag.lag_s:>9.3f} s, key {lag.key}, process {lag.process}, "
            f"{lag.time_s:.1f} s into the run"
        )


def _shorten(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= VALUE_CHARS else line[:VALUE_CHARS] + "…"


def join(*parts: Iterable[str]) -> str:
    """Join the lines of all parts into one string."""
    return "\n".join(line for part in parts for line in part)
