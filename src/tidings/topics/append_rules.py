"""Applies a topic's configs to an incoming batch, like Kafka's LogValidator.

A batch is stored as its producer sent it, unless something must change: its compression, its
timestamps, a wrong max timestamp, or offset deltas that are not consecutive.
"""

from collections.abc import Sequence
from itertools import pairwise

import msgspec
from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.inputs.topic_configs import KAFKA_DEFAULTS, SchemaRule, TopicConfig
from tidings.protocol.batches.compression import (
    DECOMPRESSED_BYTES_MAX,
    TooManyBytes,
    compress,
    decompress_strictly,
)
from tidings.protocol.batches.record_batch import (
    COMPRESSION_MASK,
    HEADER_BYTES,
    LOG_APPEND_TIME_BIT,
    BatchHeader,
    Compression,
    RecordError,
    Refusal,
    check,
    read_header,
    rewritten,
)
from tidings.protocol.batches.record_times import record_times
from tidings.protocol.batches.walk import (
    NO_LIMITS,
    NO_TIMESTAMP_MS,
    RECORDS_ON_LOOP_MAX,
    TIMESTAMP_MS_MAX,
    TIMESTAMP_MS_MIN,
    RecordCursor,
    WalkError,
    WalkLimits,
    walk_records,
)

_ALL_CODECS_FROM = 7
"""The first Produce version that allows every codec."""

_COMPRESSIONS = {
    "uncompressed": Compression.NONE,
    "gzip": Compression.GZIP,
    "snappy": Compression.SNAPPY,
    "lz4": Compression.LZ4,
    "zstd": Compression.ZSTD,
}
"""Maps each value of `compression.type`, except `producer`, to its codec."""


class AppendRules(msgspec.Struct, frozen=True, gc=False):
    """The topic configs that concern appends, with Kafka's defaults."""

    max_message_bytes: int = KAFKA_DEFAULTS.max_message_bytes
    log_append_time: bool = False
    before_max_ms: int = KAFKA_DEFAULTS.message_timestamp_before_max_ms
    after_max_ms: int = KAFKA_DEFAULTS.message_timestamp_after_max_ms
    needs_keys: bool = False
    """Whether every record needs a key, as in compacted topics."""
    compression: Compression | None = None
    """The compression of stored batches, or None to keep the producer's."""
    compression_level: int | None = None
    """The compression level, or None for the codec's default."""
    decompressed_record_bytes_max: int = KAFKA_DEFAULTS.max_decompressed_message_bytes
    """The maximum size of a record in a compressed batch, excluding its length prefix."""
    schema_rules: tuple[SchemaRule, ...] = ()
    """The rules that the caller of `accept` must pass to `schema_validation` afterwards."""

    @property
    def compresses_quickly(self) -> bool:
        """Whether compressing a small batch takes less time than passing it to another thread."""
        if self.compression is Compression.ZSTD:
            return (self.compression_level or 0) <= KAFKA_DEFAULTS.compression_zstd_level
        return self.compression is not Compression.GZIP and self.compression_level is None

    def limits(self, now_ms: int) -> WalkLimits:
        """Return the per-record constraints: the timestamp range and whether a key is required."""
        if self.log_append_time:
            return TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX, self.needs_keys
        latest_ms = now_ms + self.after_max_ms
        if latest_ms > TIMESTAMP_MS_MAX:  # noqa: PLR1730 -- `min` is a slow call
            latest_ms = TIMESTAMP_MS_MAX
        return now_ms - self.before_max_ms, latest_ms, self.needs_keys


class Accepted(msgspec.Struct, frozen=True, gc=False):
    """A validated batch that is ready to store."""

    data: bytes
    header: BatchHeader
    """The header that the producer sent."""
    max_timestamp_ms: int
    log_append_time_ms: int
    """The log-append time, or -1 if the records keep the producer's timestamps."""


class TooSlowForLoop(Exception):
    """A batch would block the event loop for too long, and must be handled on another thread."""


COMPRESSED_ON_LOOP_BYTES_MAX = 256 * 1024
"""Above this compressed size, typical records would block the event loop for too long."""

COMPRESSION_COST = 12
"""On the event loop, a byte that a quick codec compresses counts as this many decompressed ones."""


class DecompressionBudget:
    """The decompression budget that all batches of one request share."""

    __slots__ = ("bytes_left", "is_on_loop", "request_bytes")

    def __init__(
        self, decompressed_bytes_max: int = DECOMPRESSED_BYTES_MAX, *, is_on_loop: bool = False
    ) -> None:
        """With `is_on_loop`, work that would block the event loop raises `TooSlowForLoop`."""
        self.bytes_left = decompressed_bytes_max
        self.is_on_loop = is_on_loop
        self.request_bytes = 0
        """The size of the request, if each of its compressed batches counts as that large."""

    def decompress(self, code: int, data: bytes, record_count: int) -> memoryview:
        """Return the decompressed records of a batch. `code` is a `Compression` value.

        Raises:
            InvalidRequest: The data is not valid for that codec.
            TooManyBytes: The records exceed the budget.
            TooSlowForLoop: The work is too slow for the event loop.
        """
        size_bytes = self.request_bytes or len(data)
        if self.is_on_loop and code and size_bytes > COMPRESSED_ON_LOOP_BYTES_MAX:
            raise TooSlowForLoop
        try:
            records = decompress_strictly(code, memoryview(data)[HEADER_BYTES:], self.bytes_left)
        except TooManyBytes as error:
            if self.is_on_loop:
                raise TooSlowForLoop from error
            raise
        self.bytes_left = max(0, self.bytes_left - len(records))
        if self.is_on_loop and (not self.bytes_left or record_count > RECORDS_ON_LOOP_MAX):
            raise TooSlowForLoop
        return records


def rules_of(config: TopicConfig) -> AppendRules:
    """Return the rules for a topic's config."""
    return AppendRules(
        config.max_message_bytes,
        config.message_timestamp_type == "LogAppendTime",
        config.message_timestamp_before_max_ms,
        config.message_timestamp_after_max_ms,
        config.compacts,
        _COMPRESSIONS.get(config.compression_type),
        _level_of(config),
        config.max_decompressed_message_bytes,
        config.schema_rules,
    )


def _level_of(config: TopicConfig) -> int | None:
    # Kafka's defaults select each codec's own default, which for lz4 is another algorithm.
    match config.compression_type:
        case "gzip" if config.compression_gzip_level != KAFKA_DEFAULTS.compression_gzip_level:
            return config.compression_gzip_level
        case "lz4" if config.compression_lz4_level != KAFKA_DEFAULTS.compression_lz4_level:
            return config.compression_lz4_level
        case "zstd":
            return config.compression_zstd_level
        case _:
            return None


def accept(
    data: bytes | None,
    rules: AppendRules,
    *,
    produce_version: int,
    now_ms: int,
    budget: DecompressionBudget | None = None,
) -> Accepted | Refusal:
    """Validate a batch; return the batch to store, or the reason for rejecting it.

    Raises:
        TooSlowForLoop: The call runs on the event loop (see `DecompressionBudget`), and the batch
            would take too long.
    """
    header = check(data, produce_version=produce_version, size_bytes_max=rules.max_message_bytes)
    if isinstance(header, Refusal):
        return header
    assert data is not None, "the check rejects missing batches"
    return _apply(data, header, rules, now_ms, budget or DecompressionBudget())


def accept_own(data: bytes, rules: AppendRules, now_ms: int) -> Accepted | Refusal:
    """Like `accept`, for a batch that this process has just encoded, whose header is valid."""
    if len(data) > rules.max_message_bytes:
        # This is the only check of the header that the batch can fail.
        return accept(data, rules, produce_version=_ALL_CODECS_FROM, now_ms=now_ms)
    return _apply(data, read_header(data), rules, now_ms, DecompressionBudget())


def _apply(
    data: bytes, header: BatchHeader, rules: AppendRules, now_ms: int, budget: DecompressionBudget
) -> Accepted | Refusal:
    """Validate the records of a batch with a valid header, and apply the rules to them."""
    code, count = header.compression_code, header.record_count
    if header.has_log_append_time and (
        rules.log_append_time or header.max_timestamp_ms == NO_TIMESTAMP_MS
    ):
        # In other topics, the records' own timestamps apply.
        text = "producers may not set log-append time"
        return Refusal(ErrorCode.invalid_timestamp, text)
    try:
        records = budget.decompress(code, data, count)
    except TooManyBytes as error:
        # The Java producer then splits the batch and retries.
        return Refusal(ErrorCode.message_too_large, str(error))
    except InvalidRequest as error:
        return Refusal(ErrorCode.invalid_record, str(error))
    limits = rules.limits(now_ms)
    base_ms = header.base_timestamp_ms
    newest_ms, is_numbered, faults = walk_records(records, 0, count, base_ms, limits)
    if faults:
        return _refuse(records, header, limits, faults)
    if code and (oversized := _find_oversized(records, rules)):
        return oversized
    log_append_ms = now_ms if rules.log_append_time else NO_TIMESTAMP_MS
    max_ms = now_ms if rules.log_append_time else newest_ms
    is_compressed_again = rules.compression not in (None, code)
    if budget.is_on_loop and (is_compressed_again or not is_numbered):
        budget.bytes_left -= COMPRESSION_COST * len(records)
        if budget.bytes_left <= 0 or not (is_numbered and rules.compresses_quickly):
            raise TooSlowForLoop
    if not is_numbered:
        records = memoryview(_numbered(records, count))
    stored = _as_stored(data, header, rules, max_ms, records, is_changed=not is_numbered)
    if len(stored) > max(rules.max_message_bytes, len(data)):
        text = (
            f"the record batch has {len(stored)} bytes after recompression; max.message.bytes is "
            f"{rules.max_message_bytes}"
        )
        return Refusal(ErrorCode.message_too_large, text)
    return Accepted(stored, header, max_ms, log_append_ms)


def find_malformed(data: bytes) -> str:
    """Return why the records of a stored batch are malformed, or "" if they are not.

    Limits that apply only to new batches are not checked.

    Raises:
        TooManyBytes: The records are too large to be checked.
    """
    header = read_header(data)
    try:
        records = decompress_strictly(header.compression_code, memoryview(data)[HEADER_BYTES:])
    except TooManyBytes:
        raise
    except InvalidRequest as error:
        return str(error)
    base_ms = header.base_timestamp_ms
    _, is_numbered, faults = walk_records(records, 0, header.record_count, base_ms, NO_LIMITS)
    if faults:
        return _refuse(records, header, NO_LIMITS, faults).text
    # Compaction may have removed some of them.
    offsets = [-1, *(record.offset_delta for record in record_times(data))]
    is_sound = is_numbered or all(offset < other for offset, other in pairwise(offsets))
    is_sound = is_sound and offsets[-1] <= header.last_offset_delta
    return "" if is_sound else "the record offsets are out of order"


def _find_oversized(records: memoryview, rules: AppendRules) -> Refusal | None:
    """Return the refusal for the first oversized record. The records must be well-formed."""
    limit = rules.decompressed_record_bytes_max
    cursor = RecordCursor(records)
    while len(records) - cursor.end > limit:
        cursor.advance()
        if (length := cursor.end - cursor.body_start) > limit:
            return Refusal(
                ErrorCode.invalid_record,
                f"a record has {length} bytes after decompression; "
                f"max.decompressed.message.bytes is {limit}",
            )
    return None


def _refuse(
    records: memoryview, header: BatchHeader, limits: WalkLimits, faults: Sequence[WalkError]
) -> Refusal:
    """Return the refusal for a batch with invalid records."""
    oldest_ms, _, needs_key = limits
    code = ErrorCode.invalid_record
    errors = []
    for index, position in faults:
        if index == header.record_count:
            text = f"{len(records) - position} bytes follow the last of {index} records"
            return Refusal(code, text)
        cursor = RecordCursor(records, position, header.base_timestamp_ms)
        try:
            cursor.advance()
        except InvalidRequest as error:
            text = f"it is malformed: {error}"
        else:
            time_ms = cursor.timestamp_ms
            if needs_key and cursor.key_bytes < 0:
                text = "it has no key, which a compacted topic requires"
            else:
                code = ErrorCode.invalid_timestamp
                config, side = ("before", "past") if time_ms < oldest_ms else ("after", "future")
                text = (
                    f"its timestamp {time_ms} is further in the {side} than "
                    f"message.timestamp.{config}.max.ms allows"
                )
        errors.append(RecordError(index, text))
    first = errors[0]
    more = f"; {len(errors) - 1} other records were also rejected" if len(errors) > 1 else ""
    return Refusal(code, f"record {first.place} of the batch: {first.text}{more}", errors)


def _as_stored(
    data: bytes,
    header: BatchHeader,
    rules: AppendRules,
    max_timestamp_ms: int,
    records: memoryview,
    *,
    is_changed: bool,
) -> bytes:
    """Return the batch with the topic's configs applied. `records` must already be decompressed."""
    own_code = header.compression_code
    code = own_code if rules.compression is None else rules.compression
    attributes = header.attributes & ~(COMPRESSION_MASK | LOG_APPEND_TIME_BIT) | code
    if rules.log_append_time:
        attributes |= LOG_APPEND_TIME_BIT
    compressed = None
    if is_changed or code != own_code:
        compressed = compress(code, bytes(records), rules.compression_level)
    elif (attributes, max_timestamp_ms) == (header.attributes, header.max_timestamp_ms):
        return data
    return rewritten(
        data,
        header,
        attributes=attributes,
        max_timestamp_ms=max_timestamp_ms,
        records=compressed,
    )


def _numbered(records: memoryview, count: int) -> bytes:
    """Renumber the offset deltas of well-formed records as 0, 1, 2 and so on.

    Some clients send wrong deltas, and consumers would assign wrong offsets.
    """
    cursor, out = RecordCursor(records), []
    for index in range(count):
        cursor.advance()
        out.append(cursor.rewritten(cursor.timestamp_ms, index))
    return b"".join(out)
