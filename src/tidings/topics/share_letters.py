"""The format of the dead letters that share groups write (KIP-1191)."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from kio.schema.errors import ErrorCode

from tidings.core.sharing import Cause, Failure
from tidings.engine.read.batches import RecordBatch
from tidings.errors import InvalidRequest
from tidings.protocol.batches.columns import content_bytes
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.record_batch import Compression, Refusal, read_header
from tidings.protocol.batches.records import PlacedRecord, RecordFields, decode_batch, encode_batch
from tidings.topics.append_rules import Accepted, AppendRules, accept_own
from tidings.topics.letter_headers import (
    PREFIX,
    identifying_headers,
    job_headers,
)
from tidings.types import TopicPartition

_OFFSET = f"{PREFIX}offset"
_OFFSET_DIGITS_MAX = 19

_MESSAGES = {
    Cause.REJECTED: "Offset rejected by client.",
    Cause.EXHAUSTED: "Offset delivery count exceeded the threshold.",
}


class ShareLetters:
    """Builds and recognizes the letters for one group's records of one partition."""

    def __init__(self, group_id: str, source: TopicPartition, *, copies: bool) -> None:
        """With `copies`, a letter has the key, value and headers of its record."""
        self._copies = copies
        self._origin = _headers({"topic": source.topic, "partition": source.partition})
        self._group = _headers({"group": group_id})

    def batch(
        self,
        failures: Sequence[Failure],
        originals: Iterable[RecordBatch],
        rules: AppendRules,
        now_ms: int,
    ) -> Accepted | Refusal:
        """Return a batch with the letters for the first of these failures, and at least one.

        A letter identifies its record if that is among `originals`. A letter that is too large for
        the topic loses parts, as `_attempts` lists them.
        """
        letters = list(self._letters(failures, originals, rules.max_message_bytes, now_ms))
        *attempts, smallest = _attempts(letters)

        def attempt(records: list[RecordFields], compression: Compression) -> Accepted | Refusal:
            data = encode_batch(records, compression)
            return accept_own(data, rules, now_ms)

        for records, compression in attempts:
            outcome = attempt(records, compression)
            if isinstance(outcome, Accepted) or outcome.error_code != ErrorCode.message_too_large:
                return outcome
        return attempt(*smallest)

    def _letters(
        self,
        failures: Sequence[Failure],
        originals: Iterable[RecordBatch],
        size_bytes_max: int,
        now_ms: int,
    ) -> Iterator[RecordFields]:
        """Yield letters in order, until their copies exceed a size."""
        records = (
            (batch.base_offset + delta, record)
            for batch in originals
            if any(batch.base_offset <= failure.offset <= batch.last_offset for failure in failures)
            for delta, record in _readable_records(batch)
        )
        absent = failures[-1].offset + 1, RecordFields(now_ms, None, None, ())
        offset, record = next(records, absent)
        for failure in failures:
            while offset < failure.offset:
                offset, record = next(records, absent)
            original = record if offset == failure.offset else None
            reason = {"delivery.count": failure.delivery_count, "message": _MESSAGES[failure.cause]}
            position = _headers({"offset": failure.offset})
            headers = [*self._origin, *position, *self._group, *_headers(reason)]
            headers += identifying_headers(original)
            if original is None or not self._copies:
                yield RecordFields(now_ms, None, None, headers)
                continue
            # With the headers of an earlier letter, `offsets_in` would mistake this letter for one
            # of that group, also in a broker of 0.7.0.
            copied = job_headers(original.headers)
            yield RecordFields(now_ms, original.key, original.value, [*copied, *headers])
            size_bytes_max -= content_bytes(original.key, original.value, copied)
            if size_bytes_max <= 0:
                return

    def offsets_in(self, batches: Iterable[RecordBatch]) -> set[int]:
        """Return the offsets of the records that have a letter in these batches."""
        own = {*self._origin, *self._group}
        return {
            int(offset)
            for batch in batches
            # Only clients write batches with a producer id, such as transaction markers.
            if not read_header(batch.data).is_idempotent
            for _, record in decode_batch(batch.data)
            if own.issubset(record.headers)
            and (offset := dict(record.headers).get(_OFFSET) or b"").isdigit()
            and len(offset) <= _OFFSET_DIGITS_MAX
        }


def _headers(values: dict[str, object]) -> Headers:
    return [(PREFIX + name, str(value).encode()) for name, value in values.items()]


def _readable_records(batch: RecordBatch) -> Iterator[PlacedRecord]:
    """Yield a batch's records up to a malformed one, which still needs its letter."""
    with suppress(InvalidRequest):
        yield from decode_batch(batch.data)


def _attempts(letters: list[RecordFields]) -> Iterator[tuple[list[RecordFields], Compression]]:
    """Yield ever smaller batches that begin with the first letter."""
    first = letters[0]
    while letters:
        yield letters, Compression.NONE
        letters = letters[: len(letters) // 2]
    yield [first], Compression.ZSTD
    added = [header for header in first.headers if header[0].startswith(PREFIX)]
    if len(added) < len(first.headers):
        yield [first._replace(headers=added)], Compression.ZSTD
    bare = first._replace(key=None, value=None, headers=added)
    yield [bare], Compression.NONE
    yield [bare], Compression.ZSTD
