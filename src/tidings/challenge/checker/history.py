"""A history: the requests of clients and their results, in the order in which they were observed.

The shape is that of Jepsen's kafka workload, so that either checker can read either history:

    f        value when invoked, or unknown       value when ok
    send     [["send", key, message]]             [["send", key, [offset, message]]]
    poll     [["poll"]]                           [["poll", {key: [[offset, message], …]}]]
    txn      several of these micro-operations    the same, completed
    assign   [key, …]                             [key, …]
    crash    null                                 (always completes as info)

An operation is two events of one process: its `invoke`, then its `ok`, `fail` (certainly did not
happen) or `info` (may have happened, or may still happen).

On disk a history is JSON lines, one event a line, as `save_history` writes it, or the `history.edn`
of Jepsen and Maelstrom, where an event may go on in indented lines, as Clojure prints exceptions.
Either may be compressed with gzip.
"""

import contextlib
import gzip
import itertools
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, Literal, cast

import msgspec

from tidings.challenge.checker.edn import Unfinished, read_edn_values
from tidings.errors import InvalidRequest
from tidings.inputs.text import as_utf8
from tidings.types import Json

EventType = Literal["invoke", "ok", "fail", "info"]


class Event(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """One line of a history."""

    index: int
    """Position in the history, from 0."""
    time: int
    """Nanoseconds since the start of the run."""
    type: EventType
    process: int | str
    """A client's number (never reused after a crash), or "nemesis"."""
    f: str
    """The operation's kind: send, poll, txn, assign, crash, or a nemesis' own."""
    value: Any = None
    error: Any = None
    """Why it failed or is unknown; not judged."""
    seek_to_beginning: bool = False
    """On an assign: every assigned key is read from its start."""
    rebalanced: list[str] = []
    """The keys that the group gave the client, or took from it, during the operation."""


LINE_BYTES_MAX = 64 * 1024 * 1024
"""The longest line that is read. A final poll of everything is one line."""


_NAMES = ("history.jsonl", "history.edn", "history.jsonl.gz", "history.edn.gz")


def find_history(path: Path) -> Path:
    """Return the path of the history: `path` itself, or the file in the folder of a run.

    Raises:
        InvalidRequest: The folder has none; the text says where one may be.
    """
    if not path.is_dir():
        return path
    for name in _NAMES:
        if (path / name).is_file():
            return path / name
    runs = sorted(found.parent for name in _NAMES for found in path.glob(f"*/{name}"))
    if (path / "latest").is_dir():
        runs.append(path / "latest")
    advice = f"Name one of its runs, such as {runs[-1]}." if runs else "Name a history file."
    raise InvalidRequest(f"{path} has no history.jsonl or history.edn. {advice}")


def load_history(path: str | Path) -> list[Event]:
    """Return the events in a file named .jsonl, .jsonl.gz, .edn or .edn.gz.

    Blank lines and comments are skipped. It does not check the events' order and pairing.

    Raises:
        InvalidRequest: The file cannot be read, or a line is not an event; names file and line.
    """
    path = Path(path)
    read_events = _reader_of(path)
    with _reading(path), _open(path, "rb") as file:
        return list(_events(path, _lines(path, as_utf8(file)), read_events))


def _events(
    path: Path, lines: Iterable[tuple[int, bytes]], read_events: Callable[[bytes], list[Event]]
) -> Iterator[Event]:
    """Yield the events in numbered lines."""
    begun = b""
    begun_at = 0
    for number, line in itertools.chain(lines, [(0, b"")]):
        if begun and line[:1] in {b" ", b"\t"}:
            begun += line
            if len(begun) > LINE_BYTES_MAX:
                raise _too_long(path, begun_at)
            continue
        try:
            if begun:
                yield from read_events(begun)
            begun, begun_at = b"", number
            if line:
                yield from read_events(line)
        except Unfinished as no:
            if begun or not line:
                raise _no_event(path, begun_at, no) from no
            begun = line
        except (InvalidRequest, msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as no:
            raise _no_event(path, begun_at, no) from no


def _no_event(path: Path, number: int, reason: Exception) -> InvalidRequest:
    return InvalidRequest(
        f"{path}, line {number}: not an event of a history: {reason}. Correct the line; "
        f"if it is the last and the run was cut short, remove it."
    )


def _too_long(path: Path, number: int) -> InvalidRequest:
    return InvalidRequest(
        f"{path}, line {number}: longer than {LINE_BYTES_MAX} bytes; "
        "an event is one line, so check that this is a history"
    )


def save_history(path: str | Path, events: Iterable[Event]) -> None:
    """Write the events to a file named .jsonl or .jsonl.gz, replacing it.

    Raises:
        InvalidRequest: The name ends otherwise, or the file cannot be written.
    """
    path = Path(path)
    if _format_of(path) != ".jsonl":
        raise InvalidRequest(f"{path}: a history is saved as .jsonl or .jsonl.gz; rename it")
    encoder = msgspec.json.Encoder()
    with _reading(path), _open(path, "wb") as file:
        for event in events:
            file.write(encoder.encode(event) + b"\n")


def _format_of(path: Path) -> str:
    return Path(path.name.lower().removesuffix(".gz")).suffix


def _reader_of(path: Path) -> Callable[[bytes], list[Event]]:
    match _format_of(path):
        case ".jsonl":
            decode = msgspec.json.Decoder(Event).decode
            return lambda line: [decode(line)]
        case ".edn":
            return _read_edn_events
        case ".txt":
            raise InvalidRequest(
                f"{path} is a log for people, which lacks a part of each event. "
                "Check the history.edn beside it."
            )
        case _:
            raise InvalidRequest(
                f"{path}: the format of a history is known by its name; "
                "rename it to end in .jsonl, .jsonl.gz, .edn or .edn.gz"
            )


def _read_edn_events(text: bytes) -> list[Event]:
    """Return the events in a line, which may be in a vector; none if it is a comment."""
    found = []
    for value in read_edn_values(text.decode()):
        is_vector = isinstance(value, list) and all(isinstance(each, dict) for each in value)
        found += [_edn_event(each) for each in (value if is_vector else [value])]
    return found


class _Rebalance(msgspec.Struct):
    """One element of Jepsen's `:rebalance-log`."""

    keys: list[int | str] = []


def _edn_event(fields: Json) -> Event:
    if isinstance(fields, dict):
        fields["seek_to_beginning"] = fields.get("seek-to-beginning?") is True
        log = msgspec.convert(fields.get("rebalance-log") or [], list[_Rebalance])
        fields["rebalanced"] = [str(key) for rebalance in log for key in rebalance.keys]
    return msgspec.convert(fields, Event)


def _open(path: Path, mode: Literal["rb", "wb"]) -> BinaryIO:
    if path.suffix.lower() != ".gz":
        return path.open(mode)
    # Without a time in its header the same history gives the same bytes.
    return cast("BinaryIO", gzip.GzipFile(path, mode, mtime=0))


@contextlib.contextmanager
def _reading(path: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, EOFError, zlib.error) as failed:
        raise InvalidRequest(f"{path}: cannot be read or written: {failed}") from failed


def _lines(path: Path, file: BinaryIO) -> Iterator[tuple[int, bytes]]:
    """Yield the number and text of every line that is not blank."""
    number = 0
    while line := file.readline(LINE_BYTES_MAX + 1):
        number += 1
        if len(line) > LINE_BYTES_MAX:
            raise _too_long(path, number)
        if not line.isspace():
            yield number, line
