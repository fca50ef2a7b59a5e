"""A history: client requests and their outcomes, in the order in which they were observed.

The format is that of Jepsen's kafka workload, so that either checker can read either history:

    f        value when invoked, or unknown       value when ok
    send     [["send", key, message]]             [["send", key, [offset, message]]]
    poll     [["poll"]]                           [["poll", {key: [[offset, message], …]}]]
    txn      several of these micro-operations    the same, completed
    assign   [key, …]                             [key, …]
    crash    null                                 (always completes as info)

An operation is two events of one process: its `invoke`, then its `ok`, `fail` (certainly did not
happen) or `info` (may have happened, or may still happen).

On disk, a history is either JSON lines with one event per line, as `save_history` writes it, or the
`history.edn` of Jepsen and Maelstrom. There an event may continue on indented lines, because
Clojure prints exceptions that way. Either format may be compressed with gzip.
"""

import contextlib
import gzip
import itertools
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, Literal, cast

import msgspec

from tidings.challenge.checker.edn import IncompleteForm, read_edn_values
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
    """The operation's name: send, poll, txn, assign, crash, or a nemesis action."""
    value: Any = None
    error: Any = None
    """Why the operation failed or has an unknown outcome. The checker ignores it."""
    seek_to_beginning: bool = False
    """For an assign operation, whether every assigned key is read from the beginning."""
    rebalanced: list[str] = []
    """The keys that the group assigned to or revoked from the client during the operation."""
    requested_offsets: dict[str, int] = {}
    """The offset from which a poll asked for each key that it returned. The checker ignores it."""


LINE_BYTES_MAX = 64 * 1024 * 1024
"""Maximum line length. A final poll of every record is a single line."""


_NAMES = ("history.jsonl", "history.edn", "history.jsonl.gz", "history.edn.gz")


def find_history(path: Path) -> Path:
    """Return the history file in the run folder `path`, or `path` itself if it is not a folder.

    Raises:
        InvalidRequest: The folder has no history. The message suggests where to look.
    """
    if not path.is_dir():
        return path
    for name in _NAMES:
        if (path / name).is_file():
            return path / name
    runs = sorted(file.parent for name in _NAMES for file in path.glob(f"*/{name}"))
    if (path / "latest").is_dir():
        runs.append(path / "latest")
    advice = f"Specify one of its runs, such as {runs[-1]}." if runs else "Specify a history file."
    raise InvalidRequest(f"{path} has no history.jsonl or history.edn. {advice}")


def load_history(path: str | Path) -> list[Event]:
    """Return the events in a file named .jsonl, .jsonl.gz, .edn or .edn.gz.

    Blank lines and comments are skipped. The order and pairing of events are not checked.

    Raises:
        InvalidRequest: The file cannot be read, or a line is not an event.
    """
    path = Path(path)
    read_events = _reader_of(path)
    with _io_errors(path), _open(path, "rb") as file:
        return list(_events(path, _lines(path, as_utf8(file)), read_events))


def _events(
    path: Path, lines: Iterable[tuple[int, bytes]], read_events: Callable[[bytes], list[Event]]
) -> Iterator[Event]:
    """Parse numbered lines into events."""
    unfinished = b""
    start_line = 0
    for number, line in itertools.chain(lines, [(0, b"")]):
        if unfinished and line[:1] in {b" ", b"\t"}:
            unfinished += line
            if len(unfinished) > LINE_BYTES_MAX:
                raise _too_long(path, start_line)
            continue
        try:
            if unfinished:
                yield from read_events(unfinished)
            unfinished, start_line = b"", number
            if line:
                yield from read_events(line)
        except IncompleteForm as error:
            if unfinished or not line:
                raise _invalid_event(path, start_line, error) from error
            unfinished = line
        except (InvalidRequest, msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise _invalid_event(path, start_line, error) from error


def _invalid_event(path: Path, number: int, reason: Exception) -> InvalidRequest:
    return InvalidRequest(
        f"{path}, line {number}: not an event of a history: {reason}. Correct the line; if it is "
        "the last line of an interrupted run, remove it."
    )


def _too_long(path: Path, number: int) -> InvalidRequest:
    return InvalidRequest(
        f"{path}, line {number}: longer than {LINE_BYTES_MAX} bytes; "
        "an event is one line, so check that this is a history"
    )


def save_history(path: str | Path, events: Iterable[Event]) -> None:
    """Write the events to a file named .jsonl or .jsonl.gz, replacing it.

    Raises:
        InvalidRequest: The name has another suffix, or the file cannot be written.
    """
    path = Path(path)
    if _format_of(path) != ".jsonl":
        raise InvalidRequest(f"{path}: the name of a history file must end in .jsonl or .jsonl.gz")
    encoder = msgspec.json.Encoder()
    with _io_errors(path), _open(path, "wb") as file:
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
                f"{path} is a human-readable log, which omits parts of each event. "
                "Check the history.edn in the same folder."
            )
        case _:
            raise InvalidRequest(
                f"{path}: cannot infer the history format; the file name must end in .jsonl, "
                ".jsonl.gz, .edn or .edn.gz"
            )


def _read_edn_events(text: bytes) -> list[Event]:
    """Return the events on a line, which may be wrapped in a vector. A comment has no events."""
    events = []
    for value in read_edn_values(text.decode()):
        is_vector = isinstance(value, list) and all(isinstance(item, dict) for item in value)
        events += [_edn_event(item) for item in (value if is_vector else [value])]
    return events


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
    # Without a timestamp in the header, the same history produces the same bytes.
    return cast("BinaryIO", gzip.GzipFile(path, mode, mtime=0))


@contextlib.contextmanager
def _io_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, EOFError, zlib.error) as error:
        raise InvalidRequest(f"{path}: cannot be read or written: {error}") from error


def _lines(path: Path, file: BinaryIO) -> Iterator[tuple[int, bytes]]:
    """Yield the number and text of every line that is not blank."""
    number = 0
    while line := file.readline(LINE_BYTES_MAX + 1):
        number += 1
        if len(line) > LINE_BYTES_MAX:
            raise _too_long(path, number)
        if not line.isspace():
            yield number, line
