"""Formats the records that match a filter, for the web page or for download."""

from collections.abc import Callable
from functools import partial
from typing import Generic, TypeVar

import msgspec

from tidings.client.consumer import ConsumedRecord
from tidings.client.record_filter import RecordFilter
from tidings.client.record_lines import json_of
from tidings.data.schemas.decoding import schema_header
from tidings.services.console.content import PREVIEW_CHARACTERS, shown
from tidings.services.console.schema_decoding import Schemas

Line = dict[str, object]
"""A line of a streamed response."""

T = TypeVar("T")


class View(Generic[T]):
    """A filter for `TopicSearch` that formats the matching records."""

    def __init__(
        self,
        selection: RecordFilter,
        schemas: Schemas,
        render: Callable[[ConsumedRecord, Schemas], T],
    ) -> None:
        self.selection = selection
        self._schemas = schemas
        self._render = render

    def may_keep(self, records: bytes | memoryview) -> bool:
        """See `Filter`."""
        return self.selection.may_keep(records)

    def keep(self, record: ConsumedRecord) -> T | None:
        """See `Filter`."""
        return None if self.selection.keep(record) is None else self._render(record, self._schemas)


def for_page(
    record: ConsumedRecord, schemas: Schemas, characters: int = PREVIEW_CHARACTERS
) -> Line:
    """Format a record for the web page."""
    fields = record.fields
    show = partial(shown, characters=characters, decode=schemas.decode)
    key, value = (
        partial(schemas.decode, header=schema_header(fields.headers, part))
        for part in ("key", "value")
    )
    return {
        "partition": record.partition,
        "offset": record.offset,
        "time_ms": fields.timestamp_ms,
        "key": show(fields.key, decode=key)._asdict(),
        "value": show(fields.value, decode=value)._asdict(),
        "headers": [[name, show(value)._asdict()] for name, value in fields.headers],
        "transaction": record.transaction,
    }


def for_file(record: ConsumedRecord, schemas: Schemas) -> bytes:
    """Format a record as a line of `tidings consume --json --decode` output."""

    def decoded(part: str, data: bytes | None) -> object:
        registered = schemas.decode(
            data, schema_header(record.fields.headers, part), is_exact=False
        )
        return msgspec.Raw(registered.text) if registered and registered.text else data

    key, value = decoded("key", record.fields.key), decoded("value", record.fields.value)
    return msgspec.json.encode(json_of(record, key, value)) + b"\n"
