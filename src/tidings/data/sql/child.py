"""The child process that runs a single query. It reads topics through its parent process.

DuckDB can neither open files nor change its settings. Resource limits stop a query that takes too
much memory, and the parent stops a query that takes too long.
"""

import io
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any

import msgspec
import pyarrow as pa

from tidings.data.columns.types import EXACT_MAX
from tidings.data.schemas.protobuf import compiler as proto_compiler
from tidings.data.sql.messages import (
    TOO_LARGE,
    Compile,
    Configs,
    Done,
    MayRead,
    OffsetsAt,
    Progress,
    QueryRequest,
    Read,
    Response,
    Spans,
    TopicId,
    Topics,
)
from tidings.data.sql.names import type_name
from tidings.data.sql.results import WRITERS, as_json, printed_type, rows_of
from tidings.data.sql.session import QuerySession
from tidings.data.sql.source import ColumnConfigs, Part
from tidings.errors import InvalidRequest, TidingsError, Unavailable
from tidings.system.child_process import Channel, connect_to_parent

ROWS_MAX = 1000
"""The maximum number of rows in a displayed result."""

RESULT_BYTES_MAX = 8 * 1024 * 1024
"""A displayed result is truncated at this size."""

DOWNLOAD_BYTES_MAX = 16 * 1024 * 1024
"""The maximum size of a downloaded result."""

TEXT_CHARACTERS_MAX = 10_000
"""A displayed string is truncated at this length."""

MEMORY_BYTES_MAX = 4 * 1024**3
"""The address space limit. Nearly half of this space is in use before a query begins."""

CPU_S_MAX = 120
"""The CPU time limit, as a backstop for the parent's timeout."""

NICENESS = 10
"""The nice value of the child process, so that brokers on the same machine have priority."""

CONFIG = {
    "autoload_known_extensions": "false",
    "allow_community_extensions": "false",
    "memory_limit": "512MB",
    "temp_directory": "",  # a size limit of 0 would still allow gigabytes of spill files
    "threads": "1",
}

_RESPONSES = msgspec.msgpack.Decoder(Response)


class ParentReader:
    """Reads topics through the parent; see `Reader`."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self.progress: Callable[[], Progress] | None = None
        """A callback that returns the progress to report before each read."""

    def _call[T](self, method: msgspec.Struct, result_type: type[T]) -> T:
        self._channel.send(method)
        response = self._channel.receive(_RESPONSES)
        if response.reason:
            raise InvalidRequest(response.reason)
        return msgspec.msgpack.decode(response.value, type=result_type)

    def topics(self) -> Sequence[str]:
        """See `Source`."""
        return self._call(Topics(), list[str])

    def may_read(self, topic: str) -> bool:
        """See `Source`."""
        return self._call(MayRead(topic), bool)

    def topic_id(self, topic: str) -> str:
        """See `Source`."""
        return self._call(TopicId(topic), str)

    def column_configs(self, topic: str) -> ColumnConfigs:
        """See `Source`."""
        return self._call(Configs(topic), ColumnConfigs)

    def spans(self, topic: str) -> Mapping[int, tuple[int, int]]:
        """See `Source`."""
        return self._call(Spans(topic), dict[int, tuple[int, int]])

    def offsets_at(self, topic: str, time_ms: int) -> Mapping[int, int]:
        """See `Source`."""
        return self._call(OffsetsAt(topic, time_ms), dict[int, int])

    def read(self, topic: str, positions: Mapping[int, int], size: int) -> Sequence[Part]:
        """See `Source`."""
        if self.progress is not None:
            self._channel.send(self.progress())
        return self._call(Read(topic, dict(positions), size), list[Part])

    def compile(self, jobs: Sequence[proto_compiler.Job]) -> list[bytes | str]:
        """See `proto_compiler.compile_all`."""
        try:
            return self._call(Compile(list(jobs)), list[Any])
        except InvalidRequest as error:
            raise Unavailable(str(error)) from error  # The schemas may still be valid.


def main() -> None:
    """Run the query that the parent sends."""
    channel = connect_to_parent(niceness=NICENESS)
    reader = ParentReader(channel)
    _limit()
    proto_compiler.delegate(reader.compile)
    request = channel.receive(msgspec.msgpack.Decoder(QueryRequest))
    try:
        done = Done(_result(reader, request))
    except TidingsError as error:
        done = Done(reason=str(error))
    except MemoryError:
        done = Done(reason=TOO_LARGE)
    except Exception as error:  # noqa: BLE001 -- nobody reads what this process prints
        done = Done(reason=f"the query failed: {type(error).__name__}: {error}")
    channel.send(done)
    # Skip DuckDB's cleanup.
    os._exit(0)


def _limit() -> None:
    if sys.platform != "win32":
        import resource  # noqa: PLC0415 -- Windows has none

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        # Defense in depth: even if DuckDB opened a file, it could not write to it.
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
        resource.setrlimit(resource.RLIMIT_CPU, (CPU_S_MAX, CPU_S_MAX))
        if sys.platform == "linux":
            resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))


def _result(reader: ParentReader, request: QueryRequest) -> bytes:
    session = QuerySession(reader, CONFIG, time_zone=request.time_zone, is_locked=True)
    if request.fields_of:
        return msgspec.json.encode(session.fields(request.fields_of))

    def progress() -> Progress:
        tables = session.tables.values()
        return Progress(
            sum(table.records_read for table in tables), sum(table.offset_count for table in tables)
        )

    reader.progress = progress
    take = partial(_download, request.download) if request.download else _first_rows
    result = session.execute(request.query, take, batch_rows=ROWS_MAX, is_printed=True)
    tables = session.tables.items()
    result["read"] = {name: table.records_read for name, table in tables}
    result["warnings"] = session.warnings()
    return msgspec.json.encode(result)


class _BoundedFile(io.BytesIO):
    def write(self, data: Any) -> int:  # noqa: ANN401 -- any buffer
        if self.tell() + len(data) > DOWNLOAD_BYTES_MAX:
            raise InvalidRequest(
                f"the result is larger than {DOWNLOAD_BYTES_MAX >> 20} MiB. "
                "Select fewer rows, or use: tidings sql QUERY --to FILE"
            )
        return super().write(data)


def _download(format_: str, rows: pa.RecordBatchReader) -> dict[str, Any]:
    """Serialize all rows in the given format, as a file to download."""
    file = _BoundedFile()
    WRITERS[format_](rows, file)
    return {"file": file.getvalue().decode()}


def _first_rows(rows: pa.RecordBatchReader) -> dict[str, Any]:
    """Return the columns and the first rows, truncated to the display limits."""
    encoded: list[msgspec.Raw] = []
    size = 0
    is_cut = False
    for row in rows_of(rows):
        is_cut = len(encoded) == ROWS_MAX or size > RESULT_BYTES_MAX
        if is_cut:
            break
        encoded.append(msgspec.Raw(msgspec.json.encode([_short(as_json(cell)) for cell in row])))
        size += len(bytes(encoded[-1]))
    columns = [
        {"name": field.name, "type": type_name(printed_type(field))} for field in rows.schema
    ]
    return {"columns": columns, "rows": encoded, "is_cut": is_cut}


def _short(value: Any) -> Any:  # noqa: ANN401 -- any value in JSON
    """Return a value in a form that a web page can display."""
    match value:
        case str() if len(value) > TEXT_CHARACTERS_MAX:
            return value[:TEXT_CHARACTERS_MAX] + "…"
        case int() if abs(value) > EXACT_MAX:
            return str(value)  # JavaScript would round it.
        case Decimal():
            return _short(int(value)) if value == value.to_integral_value() else str(value)
        case dict():
            return {name: _short(item) for name, item in value.items()}
        case list():
            return [_short(item) for item in value]
        case _:
            return value


if __name__ == "__main__":
    main()
