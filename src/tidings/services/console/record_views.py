"""Formats the records that match a filter, for the web page or for download."""

from functools import partial

import msgspec

from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.dead_letters import Failure
from tidings.client.loading.letters import Letter
from tidings.client.record_filter import with_text_headers
from tidings.client.record_lines import PrintedLine, printed_line
from tidings.data.schemas.decoding import schema_header
from tidings.data.schemas.lookup import Origin, origins_of
from tidings.data.schemas.parsed_schema import JsonDialect
from tidings.inputs.record_formats import RecordFormats
from tidings.services.console.content import PREVIEW_CHARACTERS, shown
from tidings.services.console.schema_decoding import Schemas

Line = dict[str, object]
"""A line of a streamed response."""


def for_page(
    schemas: Schemas,
    topic: str,
    formats: RecordFormats,
    letter: Letter,
    characters: int = PREVIEW_CHARACTERS,
) -> Line:
    """Format a record for the web page. A dead letter shows its job."""
    record = letter.record
    fields = with_text_headers(record, formats).fields
    show = partial(shown, characters=characters)
    key, value = (
        partial(schemas.decode, origin, schema_header(fields.headers, part), JsonDialect.EDITABLE)
        for part, origin in origins_of(topic, formats).items()
    )
    in_header = partial(schemas.decode, Origin(topic, "value"), None, JsonDialect.EDITABLE)
    return {
        "partition": record.partition,
        "offset": record.offset,
        "time_ms": fields.timestamp_ms,
        "key": show(fields.key, decode=key)._asdict(),
        "value": show(fields.value, decode=value)._asdict(),
        "headers": [
            [str(name), show(data, decode=in_header)._asdict()] for name, data in fields.headers
        ],
        "transaction": record.transaction,
        "failure": _failure(letter.failure, characters),
        # JavaScript's numbers have only 53 bits.
        "job_id": None if letter.job_id is None else f"{letter.job_id:016x}",
        "missing": letter.missing,
        "doubt": letter.doubt,
    }


def _failure(found: Failure, characters: int) -> Line | None:
    """Return what the headers of a dead letter say, or None for an ordinary record."""
    if not found.indexes:
        return None
    reason = {
        meaning: value[:characters] if isinstance(value, str) else value
        for meaning, value in found.reason.items()
    }
    return found._replace(reason=reason)._asdict()


def for_file(
    partition_count: int,
    _schemas: Schemas,
    _topic: str,
    _formats: RecordFormats,
    record: ConsumedRecord,
) -> bytes:
    """Format a record as a line of `tidings consume --json`, which keeps all of its bytes."""
    line = printed_line(record, record.fields.key, record.fields.value, partition_count)
    return _encoded(record, line)


def for_decoded_file(
    partition_count: int,
    schemas: Schemas,
    topic: str,
    formats: RecordFormats,
    record: ConsumedRecord,
) -> bytes:
    """Format a record as `tidings consume --json --decode` does, and name the decoded parts."""
    origins = origins_of(topic, formats)
    decoded_parts: list[str] = []

    def decoded(part: str, data: bytes | None) -> object:
        header = schema_header(record.fields.headers, part)
        registered = schemas.decode(origins[part], header, JsonDialect.PRINTED, data)
        if registered is None or not registered.text:
            return data
        decoded_parts.append(part)
        return msgspec.Raw(registered.text)

    key, value = decoded("key", record.fields.key), decoded("value", record.fields.value)
    readable = with_text_headers(record, formats)
    if [*readable.fields.headers] != [*record.fields.headers]:
        decoded_parts.append("headers")
    line = printed_line(readable, key, value, partition_count)
    line.decoded = decoded_parts
    return _encoded(record, line)


def _encoded(record: ConsumedRecord, line: PrintedLine) -> bytes:
    """Encode a line of a download. An upload leaves out the lines that name a transaction."""
    line.transaction = record.transaction or msgspec.UNSET
    return msgspec.json.encode(line) + b"\n"
