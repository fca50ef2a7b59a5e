"""Loads an uploaded file into a topic, as `tidings produce --file` does."""

import asyncio
import codecs
import io
from collections.abc import Iterator
from functools import partial
from itertools import islice

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.dead_letters import resent
from tidings.client.errors import BrokerRefused
from tidings.client.file_loader import (
    Encoders,
    Loader,
    Outgoing,
    Survey,
    in_chunks,
    open_file,
    record_of_line,
    record_of_row,
)
from tidings.client.record_lines import is_record_line, read_record
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.rows.formats import ROW_FORMATS, detect_format
from tidings.inputs.rows.model import RowFile, RowOptions, read_delimiter, read_types
from tidings.inputs.text import read_encoding
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.content import PREVIEW_CHARACTERS
from tidings.services.console.responses import JsonResponse, choice_of, failure, number_of
from tidings.services.console.schema_decoding import Schemas
from tidings.system import extras
from tidings.web.bodies import read_body

UPLOADS_MAX = 2
"""The maximum number of uploads processed concurrently. Further uploads wait."""

EXPANDED_BYTES_MAX = 1024 * 1024 * 1024
"""The maximum total size of a file's records. A small Parquet file can expand enormously."""

PREVIEW_RECORDS = 3

_WHOLE, _RECORDS = "whole", "records"
_RECORDS_NOTE = "Each line is a record with its key, value and headers. It gets the current time."


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""
    schemas = Schemas()
    slots = asyncio.Semaphore(UPLOADS_MAX)

    async def upload(request: Request) -> Response:
        """Validate the file in the body, and send its records unless `preview` is 1."""
        topic = request.path_params["topic"]
        is_preview = choice_of(request, "preview", ("0", "1")) == "1"
        data = await read_body(request)
        in_thread = partial(asyncio.get_running_loop().run_in_executor, None)
        async with slots, pool.cluster() as cluster:
            leaders = await cluster.leaders(topic)
            file = await in_thread(
                _Upload, request, data, await schemas.visible(cluster), len(leaders)
            )
            if is_preview:
                return JsonResponse(await in_thread(file.preview))
            loader = Loader(cluster, topic, leaders, SystemClock().now_ms, unit=file.unit)
            await loader.check(await in_thread(Survey, file.records()))
            chunks = in_chunks(file.records())
            try:
                while chunk := await in_thread(lambda: next(chunks, None)):
                    await loader.send(chunk)
            except (TidingsError, BrokerRefused) as error:
                status, text = failure(error)
                stored = f"Records stored before the failure: {loader.acknowledged:,}."
                raise HTTPException(status, f"{text}. {stored}") from error
        return JsonResponse({"records": loader.acknowledged}, 201)

    return [Route("/api/topics/{topic}/upload", upload, methods=["POST"])]


class _Upload:
    """An uploaded file and its options. The methods are blocking and may raise InvalidRequest."""

    def __init__(self, request: Request, data: bytes, schemas: Schemas, partitions: int) -> None:
        query = request.query_params
        self._resent = partial(resent, topic=request.path_params["topic"], partitions=partitions)
        self._data = data
        self._key = query.get("key") or None
        self._encoders = Encoders()
        if subject := query.get("subject"):
            extras.REGISTRY.require("Producing with a schema")
            encoder = schemas.registered.encoder(subject, None, query.get("message") or None)
            self._encoders = Encoders(value=encoder)
        file = io.BytesIO(data)
        chosen = choice_of(request, "format", ("", *ROW_FORMATS, _RECORDS, _WHOLE))
        if not chosen and is_record_line(file.readline().removeprefix(codecs.BOM_UTF8)):
            chosen = _RECORDS
        file.seek(0)
        self._format = chosen or detect_format(query.get("name", ""), file)
        if self._format is None:
            raise InvalidRequest("Cannot detect the format from the file name. Choose a format.")
        self._rows: RowFile | None = None
        self._has_records = self._format == _RECORDS
        if self._has_records and self._key is not None:
            raise InvalidRequest("The records in this file have keys. Leave the key field empty.")
        if self._format != _WHOLE:
            row_format = "jsonl" if self._has_records else self._format
            self._rows = open_file(file, row_format, self._options(request))
        self.unit = self._rows.unit if self._rows else "line"

    def _options(self, request: Request) -> RowOptions:
        query, encoder = request.query_params, self._encoders.value
        skipped = [number_of(request, name) for name in ("skip_lines", "skip_footer")]
        if any(count is not None and count < 0 for count in skipped):
            raise InvalidRequest("The number of lines to skip must not be negative.")
        types = [pair.rpartition("=") for pair in query.get("types", "").split(",") if pair]
        return RowOptions(
            encoding=read_encoding(query["encoding"]) if query.get("encoding") else None,
            delimiter=read_delimiter(query["delimiter"]) if query.get("delimiter") else None,
            decimal=choice_of(request, "decimal", ("", ".", ",")) or None,
            skip_lines=skipped[0],
            skip_footer=skipped[1],
            columns=query["columns"].split(",") if query.get("columns") else (),
            types=read_types({name: kind for name, _, kind in types}),
            schema_types=encoder.field_types() if encoder else {},
        )

    def records(self) -> Iterator[Outgoing]:
        if self._rows is None:
            key = None if self._key is None else self._key.encode()
            yield Outgoing(1, key, self._encoders.value_bytes(self._data))
            return
        size = 0
        for row in self._rows.rows():
            size += len(row.document)
            if size > EXPANDED_BYTES_MAX:
                raise InvalidRequest("The file has too many records. Use `tidings produce --file`.")
            if self._has_records:
                line = read_record(row.number, row.document)
                # Text and Base64 are the stored bytes, which a schema must not serialize again.
                encoders = self._encoders if line.has_json_value else Encoders()
                yield self._resent(record_of_line(row.number, line, encoders))
            else:
                yield record_of_row(row, self.unit, self._key, self._encoders)

    def preview(self) -> dict[str, object]:
        rows = list(islice(self._rows.rows(), PREVIEW_RECORDS)) if self._rows else []
        try:
            first = rows[0].document if rows else b"{}"
            fields = list(msgspec.json.decode(first, type=dict[str, msgspec.Raw]))
        except ValueError:
            fields = []
        count = Survey(self.records()).count
        warnings = [f"Warning: {warning}" for warning in self._encoders.warnings()]
        if self._has_records:
            fields, warnings = [], [_RECORDS_NOTE, *warnings]
        return {
            "format": self._format,
            "records": count,
            "notes": [*(self._rows.notes if self._rows else ()), *warnings],
            "fields": fields,
            "rows": [row.document.decode()[:PREVIEW_CHARACTERS] for row in rows],
        }
