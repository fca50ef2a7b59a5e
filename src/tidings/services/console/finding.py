"""Filters records, and formats them for the page or for a file."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Generic, TypeVar

import msgspec

from tidings.client.consuming import Consumed
from tidings.client.record_lines import compared, content
from tidings.data.schemas.decoding import schema_header
from tidings.inputs.conditions import Condition, number_of
from tidings.protocol.batches.records import RecordFields
from tidings.services.console.content import PREVIEW_CHARACTERS, shown, text_of
from tidings.services.console.registered import Schemas
from tidings.services.console.words import Words, folded, sure_parts
from tidings.types import Json

Told = dict[str, object]
"""A line of an answer."""

T = TypeVar("T")


class RecordFilter(Generic[T]):
    """Selects records by words and conditions, and formats them with `tell`."""

    def __init__(
        self,
        text: str,
        where: str,
        schemas: Schemas,
        tell: Callable[[Consumed, Schemas], T],
        *,
        conditions: Sequence[Condition] = (),
        only_committed: bool = False,
    ) -> None:
        """Look for all words of `text` in the `key`, the `value`, the `headers` or `anywhere`."""
        self._schemas = schemas
        self._tell = tell
        self._words = Words(text)
        self._where = where
        self._conditions = conditions
        self._only_committed = only_committed
        self._sure = [part for each in conditions for part in _sure_parts_of(each)]

    def may_keep(self, records: bytes | memoryview) -> bool:
        """See `Filter`."""
        if not self._words.words and not self._sure:
            return True
        plain = bytes(records)
        lowered = plain.lower()
        has_all = self._words.may_be_in(lowered) and all(each in lowered for each in self._sure)
        return has_all or self._schemas.may_have(plain)

    def keep(self, record: Consumed) -> T | None:
        """See `Filter`."""
        if self._only_committed and record.transaction:
            return None
        if not self._has(record.fields) or not self._fulfils(record):
            return None
        return self._tell(record, self._schemas)

    def _has(self, record: RecordFields) -> bool:
        if not self._words.words:
            return True
        parts = []
        if self._where in ("anywhere", "key"):
            parts.append(self._text(record.key, schema_header(record.headers, "key")))
        if self._where in ("anywhere", "value"):
            parts.append(self._text(record.value, schema_header(record.headers, "value")))
        if self._where in ("anywhere", "headers"):
            parts += [f"{name}: {self._text(value)}" for name, value in record.headers]
        # A line break, so that no word is found where one part ends and the next begins.
        return self._words.are_in(folded("\n".join(parts)))

    def _fulfils(self, record: Consumed) -> bool:
        if not self._conditions:
            return True
        fields = record.fields
        key, value = (
            self._decoded(data, schema_header(fields.headers, part))
            for part, data in (("key", fields.key), ("value", fields.value))
        )
        found = compared(record, key, value)
        return all(each.holds(found) for each in self._conditions)

    def _decoded(self, data: bytes | None, header: bytes | None) -> Json:
        """Return what a schema made of a key or value, or its bytes."""
        registered = self._schemas.decode(data, header)
        if registered is None or not registered.text:
            return data
        return msgspec.json.decode(registered.text)

    def _text(self, data: bytes | None, header: bytes | None = None) -> str:
        if data is None:
            return ""
        registered = self._schemas.decode(data, header)
        if registered is not None and registered.text:
            return registered.text
        return text_of(data) or data.decode(errors="replace")


def _sure_parts_of(condition: Condition) -> list[bytes]:
    """Return what the bytes of each record that fulfils a condition contain, in lower case."""
    (field, *inner), wanted = condition.path, condition.wanted
    is_text = isinstance(wanted, str) and field in ("key", "value", "headers")
    # Equal numbers can be written in several ways, and bytes are compared in Base64.
    if not is_text or condition.operator != "=" or number_of(wanted) is not None:
        return []
    return [] if "base64" in inner else sure_parts(folded(wanted))


def for_page(record: Consumed, schemas: Schemas, characters: int = PREVIEW_CHARACTERS) -> Told:
    """Return a record for the page."""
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


def for_file(record: Consumed, schemas: Schemas) -> bytes:
    """Return a record as the line that `tidings consume --json --decode` prints."""

    def plain(data: bytes | None, header: bytes | None = None) -> object:
        registered = schemas.decode(data, header)
        if registered is not None and registered.text:
            return msgspec.Raw(registered.text.encode())
        return content(data)

    fields = record.fields
    told = {
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": fields.timestamp_ms,
        "key": plain(fields.key, schema_header(fields.headers, "key")),
        "value": plain(fields.value, schema_header(fields.headers, "value")),
        "headers": [[name, plain(value)] for name, value in fields.headers],
    }
    return msgspec.json.encode(told) + b"\n"
