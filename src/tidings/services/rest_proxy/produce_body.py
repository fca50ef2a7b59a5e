"""Decodes the body of a produce request incrementally, in slices.

The JSON decoder holds the GIL, so decoding 16 MiB in one call would stop the broker's event loop
even from a thread.
"""

import re
from collections.abc import Iterator
from typing import Annotated

import msgspec

from tidings.services.rest_proxy.formats import NULL
from tidings.services.rest_proxy.messages import Failure, PartitionNumber, decode_body

RECORDS_MAX = 250_000
"""The maximum number of records in a request. The largest body has as many records of 67 bytes."""

SLICE_BYTES = 256 * 1024
"""The target slice size. A slice ends at the first record boundary at or after this size."""

_STRING_PART = re.compile(rb'(?>(?:[^"\\]{1,256}+|\\.){0,64})', re.DOTALL)
"""Matches a bounded amount of a string's content."""

_TOKEN = re.compile(
    rb'(?>(?:[^"\[\]{}]{1,4096}+|"%b"){0,64})(?:([\[{])|([\]}])(\s*+,)?|("))?'
    % _STRING_PART.pattern,
    re.DOTALL,
)
"""Matches a bounded amount of JSON through the next bracket, plus a comma after a closing one.

It ends early with the opening quote of a long string.
"""

_OPENING, _CLOSING, _COMMA, _QUOTE = 1, 2, 3, 4
_ARRAY_DEPTH = 2
_RECORD_PATH = re.compile(r"(?<=`\$\.records\[)[0-9]+")


class RequestRecord(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """A record in a request."""

    value: msgspec.Raw = NULL
    key: msgspec.Raw = NULL
    partition: PartitionNumber | None = None


class NewRecords(msgspec.Struct, forbid_unknown_fields=True):
    """The body of a request. The schemas apply to all of its records."""

    records: Annotated[list[RequestRecord], msgspec.Meta(min_length=1)]
    key_schema: str | None = None
    key_schema_id: int | None = None
    value_schema: str | None = None
    value_schema_id: int | None = None


def decode_records(body: bytes) -> NewRecords:
    """Decode a request. Call this in a thread: it blocks, but releases the GIL between slices.

    Raises:
        Failure: The body is invalid, or has too many records.
    """
    records: list[RequestRecord] = []

    def add(document: bytes) -> NewRecords:
        part = _decode(document, len(records))
        records.extend(part.records)
        if len(records) > RECORDS_MAX:
            raise Failure(
                413,
                f"The request has too many records (limit: {RECORDS_MAX}). Nothing was stored. "
                "Send them in several requests.",
            )
        return part

    head, end = b"", 0
    for start, end in _slices(body) if len(body) > SLICE_BYTES else ():
        head = head or body[:start]
        add(b'{"records":[%b]}' % body[start : end - 1])
    request = add(head + body[end:])
    request.records = records
    return request


def estimate_records(body: bytes) -> int:
    """Return an upper bound on the records that `decode_records` accepts from a body."""
    starts = range(0, len(body), SLICE_BYTES)  # In slices, so that other threads get the GIL.
    return min(sum(body.count(b"{", start, start + SLICE_BYTES) for start in starts), RECORDS_MAX)


def _slices(body: bytes) -> Iterator[tuple[int, int]]:
    """Yield the byte ranges of consecutive slices of records, each ending with a comma.

    The records after the last slice are left to the caller.
    """
    depth, position, start = 0, 0, None
    while (token := _TOKEN.match(body, position)) and token.end() > position:
        position = token.end()
        if token.lastindex == _QUOTE:
            while (part := _STRING_PART.match(body, position)) and part.end() > position:
                position = part.end()
            position += 1
        elif token.lastindex == _OPENING:
            depth += 1
            if depth == _ARRAY_DEPTH:
                if start is not None:
                    raise Failure(422, "Invalid request body: only `records` can be a list.")
                start = position
        elif token.lastindex in (_CLOSING, _COMMA):
            depth -= 1
            is_between_records = depth == _ARRAY_DEPTH and token.lastindex == _COMMA
            if is_between_records and start is not None and position - start >= SLICE_BYTES:
                yield start, position
                start = position


def _decode(document: bytes, first_index: int) -> NewRecords:
    """Decode part of a request. Error messages give a record's index in the whole request."""
    try:
        return decode_body(document, NewRecords)
    except Failure as failure:
        text = _RECORD_PATH.sub(lambda index: str(first_index + int(index[0])), failure.text)
        if first_index:
            text = re.sub(r" \(byte [0-9]+\)", f" after `$.records[{first_index - 1}]`", text)
        raise Failure(failure.code, text) from failure
