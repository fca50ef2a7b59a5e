"""Loads an uploaded file into a topic, as `tidings produce --file` does."""

import asyncio
import io
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, islice

import msgspec
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.kcat_lines import is_from_kcat, with_base64
from tidings.client.loading.dead_letters import failure_of, marked_if_bare, resent
from tidings.client.loading.file_check import SurveyedFile, check_files
from tidings.client.loading.guard import Guard, Remedies
from tidings.client.loading.loader import Loader, RecordRefused
from tidings.client.loading.outgoing import (
    RESEND_RECORDS,
    Encoders,
    Outgoing,
    Survey,
    estimated_survey,
    in_chunks,
    open_file,
    record_of_line,
    record_of_row,
    row_chunks,
)
from tidings.client.loading.resume_point import read_position
from tidings.client.loading.target import Target
from tidings.client.record_lines import is_record_line, read_record
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.quantities import counted
from tidings.inputs.rows.formats import ROW_FORMATS, detect_format
from tidings.inputs.rows.model import RowBlock, RowFile, RowOptions, read_delimiter, read_types
from tidings.inputs.text import as_utf8, read_encoding
from tidings.protocol.batches.headers import Headers
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.content import PREVIEW_CHARACTERS
from tidings.services.console.guarding import choices_of
from tidings.services.console.resending import NAMES_MAX
from tidings.services.console.responses import (
    JsonResponse,
    choice_of,
    failure,
    is_on,
    number_of,
)
from tidings.services.console.schema_decoding import Schemas
from tidings.services.console.topics import check_id
from tidings.services.visitors import Visitor, visitor
from tidings.system import extras
from tidings.web.bodies import read_body
from tidings.web.limits import TOO_MANY_ELEMENTS, has_too_many_elements

UPLOADS_MAX = 2
"""The maximum number of uploads processed concurrently. Further uploads wait."""

EXPANDED_BYTES_MAX = 1024 * 1024 * 1024
"""The maximum total size of a file's records. A small Parquet file can expand enormously."""

PREVIEW_RECORDS = 3

_START_BYTES = 64
_WHOLE, _RECORDS = "whole", "records"
_RECORDS_NOTES = {
    False: "Each record keeps its key and value, and gets the current time.",
    True: "Each record keeps its key, value and timestamp.",
}
_REMEDIES = Remedies(schemas={"value": "To serialize it, choose the schema {subject}."})
_KEYS_WARNING = (
    "Warning: the keys were decoded, and are stored as plain JSON. To serialize them, use "
    "`tidings produce --json --key-schema`."
)


class _Progress(msgspec.Struct):
    """The state of a running upload."""

    stored: int = 0
    total: int | None = None
    is_stopped: bool = False


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""
    schemas = Schemas()
    slots = asyncio.Semaphore(UPLOADS_MAX)
    running: dict[tuple[Visitor, str], _Progress] = {}

    async def upload(request: Request) -> Response:
        """Validate the file in the body, and send its records unless `preview` is 1."""
        key, progress = (visitor.get(), request.query_params.get("upload_id", "")), _Progress()
        running[key] = progress
        try:
            return await handle(request, progress)
        finally:
            running.pop(key, None)

    async def watch(request: Request) -> Response:
        """Return the progress of the upload `id`, or null. DELETE also stops the upload."""
        progress = running.get((visitor.get(), request.query_params.get("id", "")))
        if progress is not None and request.method == "DELETE":
            progress.is_stopped = True
        return JsonResponse(progress)

    async def handle(request: Request, progress: _Progress) -> Response:
        topic = request.path_params["topic"]
        is_preview = is_on(request, "preview")
        data = await read_body(request)
        async with slots, pool.cluster() as cluster:
            await check_id(cluster, request)
            leaders = await cluster.leaders(topic)
            visible = await schemas.visible(cluster)
            file = await run_in_threadpool(_Upload, request, data, visible, len(leaders))
            if is_preview:
                return JsonResponse(await run_in_threadpool(file.preview))
            guard = Guard(
                Target(cluster, topic, leaders, catalog=visible.catalog),
                choices_of(request)._replace(serialized=file.serialized),
                file.remedies,
            )
            return await _load(cluster, leaders, request, file, guard, progress)

    return [
        Route("/api/topics/{topic}/upload", upload, methods=["POST"]),
        Route("/api/upload", watch, methods=["GET", "DELETE"]),
    ]


async def _load(
    cluster: Cluster,
    leaders: Mapping[int, int],
    request: Request,
    file: _Upload,
    guard: Guard,
    progress: _Progress,
) -> Response:
    """Send the records of a file. An error says what was sent, and how to continue."""
    skipped: list[str] = []
    position = request.query_params.get("resume_at", "").strip()
    skips = is_on(request, "skips_refused")
    loader = Loader(
        cluster,
        request.path_params["topic"],
        leaders,
        SystemClock().now_ms,
        guard=guard,
        unit=file.unit,
        start=read_position(position) if position else None,
        on_refusal=skipped.append if skips else None,
    )
    survey = file.estimate() or await run_in_threadpool(file.survey)
    try:
        await loader.check(survey)
    except RecordRefused:
        if not survey.is_estimate:
            raise
        survey = await run_in_threadpool(file.survey)
        await loader.check(survey)
    await check_files(
        loader, guard, [SurveyedFile(file.unit, survey, survey.examples(), file.chunks)]
    )
    chunks, progress.total = file.chunks(), survey.count
    try:
        while chunk := await run_in_threadpool(lambda: next(chunks, None)):
            if progress.is_stopped or await request.is_disconnected():
                text = f"Stopped after storing {counted(loader.acknowledged, 'record')}."
                return JsonResponse({"error": text, "resume_at": loader.position()}, 409)
            await check_id(cluster, request)
            await loader.send(chunk)
            progress.stored = loader.acknowledged + loader.left_out
        loader.account.check_end()
    except (TidingsError, BrokerRefused, HTTPException) as error:
        status, text = failure(error)
        stored = f"{text.rstrip('.')}. Records stored before the failure: {loader.acknowledged:,}."
        account = "\n".join([stored, *skipped, *loader.lines(), *loader.advice(error)])
        return JsonResponse({"error": account, "resume_at": loader.position()}, status)
    loader.check_end()
    warnings = [f"Warning: {warning}" for warning in loader.account.warnings()]
    result = {"records": loader.acknowledged, "skipped": skipped}
    return JsonResponse(result | ({"warnings": warnings} if warnings else {}), 201)


def _has_records(text: bytes) -> bool:
    """Return whether the first JSON document of a file in UTF-8 is a complete record."""
    if text[:_START_BYTES].lstrip()[:1] in (b"{", b"["):
        with suppress(InvalidRequest, StopIteration):
            rows = open_file(io.BytesIO(text), "json", RowOptions()).rows()
            return is_record_line(next(rows).document)
    return False


class _Upload:
    """An uploaded file and its options. The methods are blocking and may raise InvalidRequest."""

    def __init__(self, request: Request, data: bytes, schemas: Schemas, partitions: int) -> None:
        query = request.query_params
        self._resent = partial(
            resent,
            topic=request.path_params["topic"],
            partitions=partitions,
            removes_headers=is_on(request, "removes_headers"),
        )
        self._keeps_timestamps = is_on(request, "keeps_timestamps")
        self.uncommitted = 0
        """The number of records that `chunks` has left out because of their transactions."""
        self._failure_headers: dict[str, None] = {}
        self._is_from_here = self._has_decoded_keys = False
        self._topic = request.path_params["topic"]
        self._data = data
        self._key = query.get("key") or None
        self._encoders = Encoders()
        if subject := query.get("subject"):
            extras.REGISTRY.require("Producing with a schema")
            encoder = schemas.registered.encoder(subject, None, query.get("message") or None)
            self._encoders = Encoders(value=encoder)
        chosen = choice_of(request, "format", ("", *ROW_FORMATS, _RECORDS, _WHOLE))
        if chosen in ("", _RECORDS):
            text = as_utf8(io.BytesIO(data)).read()
            if is_from_kcat(text) and not query.get("encoding"):
                data = text = b"".join(map(with_base64, io.BytesIO(text)))
            if not chosen and _has_records(text):
                chosen = _RECORDS
        file = io.BytesIO(data)
        found = chosen or detect_format(query.get("name", ""), file)
        if found is None and data:
            raise InvalidRequest("Cannot detect the format from the file name. Choose a format.")
        self._format = found or _WHOLE
        self._rows: RowFile | None = None
        self._has_records = self._format == _RECORDS
        if self._has_records and self._key is not None:
            raise InvalidRequest("The records in this file have keys. Leave the key field empty.")
        if self._format != _WHOLE:
            row_format = "json" if self._has_records else self._format
            self._rows = open_file(file, row_format, self._options(request))
        self.unit = self._rows.unit if self._rows else "line"
        # No schema changes the stored bytes in a file of records.
        self.serialized = () if self._has_records else self._encoders.parts
        self.remedies = None if self._has_records else _REMEDIES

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

    def estimate(self) -> Survey | None:
        """Return a survey without reading the file again, if that is possible."""
        if self._rows is None or any(self._encoders):
            return None
        survey = estimated_survey(self._rows.summary, self._key)
        return survey if survey and survey.bytes_max <= EXPANDED_BYTES_MAX else None

    def survey(self) -> Survey:
        survey = Survey()
        for chunk in self.chunks():
            survey.add(chunk)
        return survey

    def _blocks(self) -> Iterator[RowBlock]:
        size = 0
        for block in self._rows.blocks() if self._rows else ():
            size += sum(map(len, block.documents))
            if size > EXPANDED_BYTES_MAX:
                raise InvalidRequest("The file has too many records. Use `tidings produce --file`.")
            yield block

    def _records(self) -> Iterator[Outgoing]:
        if not self._data:
            return
        if self._rows is None:
            key = None if self._key is None else self._key.encode()
            self._check_elements(1, self._data)
            yield Outgoing(1, key, self._encoders.value_bytes(self._data))
            return
        self.uncommitted = 0
        for row in chain.from_iterable(block.rows() for block in self._blocks()):
            self._check_elements(row.number, row.document)
            if self._has_records:
                line = read_record(row.number, row.document)
                if not line.is_committed:
                    self.uncommitted += 1
                    continue
                self._learn(line.headers)
                self._has_decoded_keys |= line.has_decoded_key
                # Text and Base64 are the stored bytes, which a schema must not serialize again.
                encoders = self._encoders if line.has_json_value else Encoders()
                record = self._resent(marked_if_bare(record_of_line(row.number, line, encoders)))
                if self._keeps_timestamps:
                    record = msgspec.structs.replace(record, timestamp_ms=line.timestamp_ms)
                yield record
            else:
                yield record_of_row(row, self.unit, self._key, self._encoders)

    def _check_elements(self, number: int, document: bytes) -> None:
        if self._encoders.value and has_too_many_elements(document):
            raise InvalidRequest(f"Cannot serialize {self.unit} {number}: {TOO_MANY_ELEMENTS}.")

    def chunks(self) -> Iterator[Sequence[Outgoing]]:
        if self._rows and not (self._has_records or self._key or any(self._encoders)):
            return row_chunks(self._blocks())
        return in_chunks(self._records(), RESEND_RECORDS if self._has_records else None)

    def _learn(self, headers: Headers) -> None:
        found = failure_of(headers)
        self._is_from_here |= self._topic in found.topics
        for index in found.indexes:
            if len(self._failure_headers) < NAMES_MAX:
                self._failure_headers[str(headers[index][0])] = None

    def preview(self) -> dict[str, object]:
        rows = list(islice(self._rows.rows(), PREVIEW_RECORDS)) if self._rows else []
        try:
            first = rows[0].document if rows else b"{}"
            fields = list(msgspec.json.decode(first, type=dict[str, msgspec.Raw]))
        except ValueError, RecursionError:
            fields = []
        count = self.survey().count
        warnings = [f"Warning: {warning}" for warning in self._encoders.warnings()]
        if self._has_records:
            fields, warnings = [], [_RECORDS_NOTES[self._keeps_timestamps], *warnings]
        if self._has_decoded_keys:
            warnings.append(_KEYS_WARNING)
        if self.uncommitted:
            warnings.append(f"Left out, of aborted or open transactions: {self.uncommitted:,}.")
        return {
            "format": self._format,
            "records": count,
            "notes": [*(self._rows.notes if self._rows else ()), *warnings],
            "fields": fields,
            "failure_headers": [*self._failure_headers],
            "is_from_here": self._is_from_here,
            "rows": [row.document.decode()[:PREVIEW_CHARACTERS] for row in rows],
        }
