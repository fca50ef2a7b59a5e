"""History files: one JSON event per line, the oldest first."""

import gzip
import os
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, cast

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.text import as_utf8
from tidings.trouble.history.events import Event
from tidings.types import Json

LINE_BYTES_MAX = 256 * 1024 * 1024
"""The longest valid line. One line holds all records of a batch."""

_GZIP = b"\x1f\x8b"
_DECODER = msgspec.json.Decoder(Event)


def save_events(path: str | os.PathLike[str], events: Iterable[Event]) -> None:
    """Write events to a file, replacing it.

    Raises:
        InvalidRequest: It cannot be written.
    """
    encode = msgspec.json.Encoder().encode
    try:
        with Path(path).open("wb") as file:
            file.writelines(encode(event) + b"\n" for event in events)
    except OSError as error:
        raise InvalidRequest(
            f"cannot write {path}: {error}. Choose a writable folder with free space."
        ) from error


def is_application_history(path: Path) -> bool:
    """Whether a file is readable and starts with an application event."""
    try:
        with _open(path) as file:
            first = next((line for line in file if not line.isspace()), b"")
        fields = msgspec.json.decode(first)
    except OSError, EOFError, zlib.error, msgspec.MsgspecError, UnicodeDecodeError:
        return False
    return isinstance(fields, dict) and "what" in fields and "process" not in fields


def load_events(path: str | os.PathLike[str]) -> list[Event]:
    """Return the events in a file. Blank lines are skipped.

    Raises:
        InvalidRequest: The file is unreadable, or a line is not an event.
    """
    events: list[Event] = []
    number = 0
    try:
        with _open(Path(path)) as file:
            while line := file.readline(LINE_BYTES_MAX + 1):
                number += 1
                if len(line) > LINE_BYTES_MAX:
                    raise InvalidRequest(
                        f"{path}, line {number}: too long (limit: {LINE_BYTES_MAX:,} bytes). "
                        "Pass a history with one event on each line."
                    )
                if not line.isspace():
                    events.append(_event(line))
    except (OSError, EOFError, zlib.error) as error:
        raise InvalidRequest(
            f"cannot read {path}: {error}. Pass a history that trouble has saved."
        ) from error
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidRequest(
            f"{path}, line {number}: not an event of an application's history: {error}. Correct "
            "the line; if it is the last and the run was cut short, remove it"
        ) from error
    return events


def _event(line: bytes) -> Event:
    """Decode a line. Keys and values that are not strings, such as 7, are converted to JSON."""
    try:
        return _DECODER.decode(line)
    except msgspec.ValidationError:
        fields = msgspec.json.decode(line)
        records = fields.get("records") if isinstance(fields, dict) else None
        for record in records if isinstance(records, list) else ():
            for name in ("key", "value"):
                if isinstance(record, dict) and name in record:
                    record[name] = _data(record[name])
        return msgspec.convert(fields, Event)


def _data(value: Json) -> Json:
    is_binary = isinstance(value, dict) and list(value) == ["base64"]
    is_data = value is None or isinstance(value, str) or is_binary
    return value if is_data else msgspec.json.encode(value).decode()


@contextmanager
def _open(path: Path) -> Iterator[BinaryIO]:
    """Open a file as UTF-8, whatever its byte-order mark says, and decompress gzip."""
    with path.open("rb") as file:
        is_compressed = file.read(len(_GZIP)) == _GZIP
        file.seek(0)
        with gzip.open(file) if is_compressed else file as data:
            yield as_utf8(cast("BinaryIO", data))
