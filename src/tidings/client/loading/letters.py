"""Turns a record into the dead letter that a user means: its job, its origin and its failure.

Most letters contain their job. The letter of a share group may be *bare*, with neither key nor
value, or have a copy that lacks the job's headers. Such a letter is completed from its *original*,
the record at its origin, if that is still the record that failed.
"""

from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from hashlib import blake2b

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.consumer import ABORTED, ConsumedRecord
from tidings.client.errors import BrokerRefused
from tidings.client.loading.dead_letters import (
    Facts,
    Failure,
    ShareOrigin,
    failure_of,
    share_origin,
)
from tidings.client.topic_search import Unreadable, in_thread, read_offsets
from tidings.inputs.times import NO_TIME_MS
from tidings.protocol.batches.columns import content_bytes
from tidings.protocol.batches.records import RecordFields
from tidings.topics.letter_headers import PREFIX, checksum_of

RUN_RECORDS_MAX = 1000
"""The maximum number of letters whose originals are read together."""

RUN_BYTES_MAX = 8 * 1024 * 1024
"""The maximum size of the originals of one run. A larger original has a run of its own."""

READ_ATTEMPTS_MAX = 3
"""How often the originals of a run are read, if records are deleted during each read."""

_TOPIC_CHARACTERS_MAX = 249

_NO_TOPIC = "its topic no longer exists"

_LASTING_REFUSALS = {
    ErrorCode.unknown_topic_or_partition: _NO_TOPIC,
    ErrorCode.unknown_topic_id: _NO_TOPIC,
    ErrorCode.invalid_topic_exception: _NO_TOPIC,
    ErrorCode.topic_authorization_failed: "you lack the right to read its topic",
}

type _Place = tuple[str, int, int]
type _Original = ConsumedRecord | str
"""The record at an origin, or the reason why there is none."""


class Letter(msgspec.Struct):
    """Any record of a topic, with its job. An ordinary record is its own job."""

    record: ConsumedRecord
    """The letter's partition, offset and time, with the job's key, value and headers.

    The headers of the failure follow those of the job.
    """
    failure: Failure
    """What the headers of `record` say."""
    missing: str | None = None
    """Why there is no job, as a clause. `record` is then the bare letter."""
    doubt: str | None = None
    """Why the job may be the wrong record, as a clause. Such a job is sent only on request."""
    job_id: int | None = None
    """A 63-bit hash that is equal for two letters of the same failed record.

    None for an ordinary record, for an inexact or unclear origin, and with `missing` or `doubt`.
    """
    stored: ConsumedRecord | None = None
    """With `doubt`, the letter without the parts of its original."""


async def letters_of(cluster: Cluster, records: Sequence[ConsumedRecord]) -> list[Letter]:
    """Return the letter of each record, in order. `letter_runs` does so in bounded memory.

    Raises:
        BrokerRefused, Unavailable: An original cannot be read at the moment.
    """
    return [letter async for run in letter_runs(cluster, records) for letter in run]


async def letter_runs(
    cluster: Cluster, records: Sequence[ConsumedRecord]
) -> AsyncIterator[list[Letter]]:
    """Like `letters_of`, but yield runs of letters whose originals fit into `RUN_BYTES_MAX`."""
    start, count = 0, RUN_RECORDS_MAX
    while run := records[start : start + count]:
        letters = await in_thread(partial(_letters_in, run))
        origins = [letter for letter in letters if isinstance(letter, ShareOrigin)]
        originals, size_bytes = await _originals(cluster, origins)
        if originals is None:
            count = max(len(run) // 4, 1)
            continue
        if origins:
            yield await in_thread(partial(_with_originals, run, letters, originals))
        else:
            yield [letter for letter in letters if isinstance(letter, Letter)]
        start += len(run)
        if size_bytes < RUN_BYTES_MAX // 2:
            count = min(2 * count, RUN_RECORDS_MAX)


def letter_in(record: ConsumedRecord) -> Letter | ShareOrigin:
    """Return the letter of a record that contains its whole job, or else the job's origin."""
    failure = failure_of(record.fields.headers)
    if not failure.origins:
        return Letter(record, failure)
    origin = share_origin(record.fields.headers, failure)
    if origin is None:
        return Letter(record, failure, job_id=_framework_job_id(record.fields, failure))
    if origin.checksum != checksum_of(record.fields):
        return origin
    return Letter(record, failure, job_id=_share_job_id(record.fields, origin, origin.time_ms))


def _letters_in(records: Sequence[ConsumedRecord]) -> list[Letter | ShareOrigin]:
    return [*map(letter_in, records)]


def _with_originals(
    records: Sequence[ConsumedRecord],
    letters: Sequence[Letter | ShareOrigin],
    originals: Mapping[_Place, _Original],
) -> list[Letter]:
    return [
        letter
        if isinstance(letter, Letter)
        else _completed(record, letter, originals.get(letter.place, "it was deleted"))
        for record, letter in zip(records, letters, strict=True)
    ]


def _completed(record: ConsumedRecord, origin: ShareOrigin, original: _Original) -> Letter:
    """Return the letter of a record that lacks its job, or the headers of its job."""
    own = record.fields
    is_bare = own.key is None and own.value is None
    subject = f"its original ({origin.topic}, partition {origin.partition}, offset {origin.offset})"
    job = original if isinstance(original, str) else _job_in(original, own, origin)
    if isinstance(job, str):
        failure = failure_of(own.headers)
        if is_bare:
            return Letter(record, failure, f"it has no copy, and {subject} is unavailable: {job}")
        return Letter(record, failure, job_id=_share_job_id(own, origin, origin.time_ms))
    added = [one for one in own.headers if one[0].startswith(PREFIX) or one not in job.headers]
    fields = RecordFields(own.timestamp_ms, job.key, job.value, [*job.headers, *added])
    stored, record, failure = record, record._replace(fields=fields), failure_of(fields.headers)
    if origin.checksum is not None or job.timestamp_ms <= own.timestamp_ms:
        return Letter(record, failure, job_id=_share_job_id(fields, origin, job.timestamp_ms))
    if is_bare or job.headers:
        doubt = f"{subject} is newer than the letter, so it may not be the record that failed"
        return Letter(record, failure, doubt=doubt, stored=stored)
    return Letter(record, failure, job_id=_share_job_id(fields, origin, None))


def _job_in(
    original: ConsumedRecord, letter: RecordFields, origin: ShareOrigin
) -> RecordFields | str:
    """Return the fields of the record at a letter's origin, or why they are not its job."""
    job = original.fields
    is_other = origin.checksum is not None and (
        origin.time_ms != job.timestamp_ms or origin.checksum != checksum_of(job)
    )
    if is_other or (letter.key, letter.value) not in ((None, None), (job.key, job.value)):
        return "it was deleted, and another record has its offset"
    if original.transaction == ABORTED:
        return "its transaction was aborted"
    return "its transaction is still open" if original.transaction else job


# Reading originals ------------------------------------------------------------------------------


async def _originals(
    cluster: Cluster, origins: Iterable[ShareOrigin]
) -> tuple[dict[_Place, _Original] | None, int]:
    """Return the originals that were not deleted, and their size. None if they are too large."""
    places = dict.fromkeys(origin.place for origin in origins)
    offsets: dict[str, dict[int, list[int]]] = defaultdict(lambda: defaultdict(list))
    for topic, partition, offset in places:
        offsets[topic][partition].append(offset)
    originals: dict[_Place, _Original] = {}
    size_bytes = 0
    for topic, by_partition in offsets.items():
        async with aclosing(_read(cluster, topic, by_partition)) as results:
            async for partition, offset, original in results:
                originals[topic, partition, offset] = original
                if not isinstance(original, str):
                    size_bytes += content_bytes(*original.fields[1:])
                if size_bytes > RUN_BYTES_MAX and len(places) > 1:
                    return None, size_bytes
    return originals, size_bytes


async def _read(
    cluster: Cluster, topic: str, offsets: Mapping[int, Collection[int]]
) -> AsyncGenerator[tuple[int, int, _Original]]:
    """Yield the partition, offset and original of each offset whose record was not deleted."""
    reason, attempts = None if len(topic) <= _TOPIC_CHARACTERS_MAX else _NO_TOPIC, 0
    while reason is None:
        attempts += 1
        try:
            async for records in read_offsets(cluster, topic, offsets):
                for record in records:
                    original = record.reason if isinstance(record, Unreadable) else record
                    yield record.partition, record.offset, original
        except (BrokerRefused, ExceptionGroup) as error:
            errors = error.exceptions if isinstance(error, ExceptionGroup) else [error]
            codes = {one.code if isinstance(one, BrokerRefused) else None for one in errors}
            reason = next((_LASTING_REFUSALS[c] for c in _LASTING_REFUSALS if c in codes), None)
            can_retry = codes == {ErrorCode.offset_out_of_range} and attempts < READ_ATTEMPTS_MAX
            if reason is None and not can_retry:
                raise
        else:
            return
    for partition, numbers in offsets.items():
        for offset in numbers:
            yield partition, offset, reason


# Job ids ----------------------------------------------------------------------------------------


def _share_job_id(job: RecordFields, origin: ShareOrigin, time_ms: int | None) -> int | None:
    """Without the job's own time, the letter's time keeps the id from matching another job."""
    return _job_id(job, [origin.place], job.timestamp_ms if time_ms is None else time_ms, None)


def _framework_job_id(job: RecordFields, failure: Failure) -> int | None:
    places = [*map(_place_of, failure.origins)]
    if len(failure.topics) != 1 or not all(places):
        return None
    # Spring has a header for the job's time. Connect and Streams give that time to the letter.
    time_ms = failure.origins[0].get("time_ms", job.timestamp_ms)
    # Spring's retry topics keep the first origin when a job fails again, but count its attempts.
    return _job_id(job, places, time_ms, failure.reason.get("attempts"))


def _place_of(origin: Facts) -> _Place | None:
    match origin:
        case {"topic": str(topic), "partition": int(partition), "offset": int(offset)}:
            return topic, partition, offset
        case _:
            return None


def _job_id(
    job: RecordFields, places: Sequence[_Place | None], time_ms: object, attempts: object
) -> int | None:
    if time_ms == NO_TIME_MS:
        return None
    sizes = [None if part is None else len(part) for part in (job.key, job.value)]
    digest = blake2b(msgspec.json.encode([places, time_ms, attempts, sizes]), digest_size=8)
    digest.update(job.key or b"")
    digest.update(job.value or b"")
    return int.from_bytes(digest.digest()) >> 1
