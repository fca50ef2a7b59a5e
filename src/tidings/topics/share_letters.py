"""The format of the dead letters that share groups write (KIP-1191)."""

from collections.abc import Iterable, Iterator, Sequence

from kio.schema.errors import ErrorCode

from tidings.core.sharing import Cause, Failure
from tidings.engine.read.batches import RecordBatch
from tidings.protocol.batches.headers import Headers
from tidings.protocol.batches.record_batch import Compression, Refusal, read_header
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch
from tidings.topics.append_rules import Accepted, AppendRules, accept
from tidings.types import TopicPartition

PREFIX = "__dlq.errors."
"""The beginning of the name of each header."""

_OFFSET = f"{PREFIX}offset"
_OFFSET_DIGITS_MAX = 19

_MESSAGES = {
    Cause.REJECTED: "Offset rejected by client.",
    Cause.EXHAUSTED: "Offset delivery count exceeded the threshold.",
}

_PRODUCE_VERSION = 7
"""The first version of Produce that allows zstd."""


class ShareLetters:
    """Builds and recognizes the letters for one group's records of one partition."""

    def __init__(self, group_id: str, source: TopicPartition) -> None:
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

        A letter has the key and value of its record if that is among `originals`, unless such a
        letter is too large for the topic.
        """
        letters = list(self._letters(failures, originals, rules.max_message_bytes, now_ms))

        def attempt(records: list[RecordFields], compression: Compression) -> Accepted | Refusal:
            data = encode_batch(records, compression)
            return accept(data, rules, produce_version=_PRODUCE_VERSION, now_ms=now_ms)

        for records, compression in _attempts(letters):
            outcome = attempt(records, compression)
            if isinstance(outcome, Accepted) or outcome.error_code != ErrorCode.message_too_large:
                return outcome
        return attempt([letters[0]._replace(key=None, value=None)], Compression.NONE)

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
            for delta, record in decode_batch(batch.data)
        )
        absent = failures[-1].offset + 1, RecordFields(now_ms, None, None, ())
        offset, record = next(records, absent)
        for failure in failures:
            while offset < failure.offset:
                offset, record = next(records, absent)
            key, value = (record.key, record.value) if offset == failure.offset else (None, None)
            reason = {"delivery.count": failure.delivery_count, "message": _MESSAGES[failure.cause]}
            position = _headers({"offset": failure.offset})
            headers = (*self._origin, *position, *self._group, *_headers(reason))
            yield RecordFields(now_ms, key, value, headers)
            size_bytes_max -= len(key or b"") + len(value or b"")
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


def _attempts(letters: list[RecordFields]) -> Iterator[tuple[list[RecordFields], Compression]]:
    """Yield ever smaller batches that begin with the first letter."""
    first = letters[0]
    while letters:
        yield letters, Compression.NONE
        letters = letters[: len(letters) // 2]
    yield [first], Compression.ZSTD
