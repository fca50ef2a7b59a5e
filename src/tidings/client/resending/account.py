"""Reads and writes the account of one topic's letters, as an ordinary Kafka client."""

import asyncio
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from secrets import token_hex
from weakref import WeakKeyDictionary

import msgspec
from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster, with_retries
from tidings.client.consumer import ConsumedRecord, consume
from tidings.client.errors import BrokerRefused, check
from tidings.client.loading.letters import Letter
from tidings.client.producer import Producer
from tidings.client.resending.entries import (
    DISCARDED,
    EVERY_TOPIC,
    TOPIC,
    Entry,
    Mark,
    Source,
    State,
)
from tidings.client.resending.offset_set import OffsetSet, size_of, spans_of
from tidings.client.resending.old_commits import old_account
from tidings.client.resending.tally import Tally
from tidings.client.topic_search import records_at
from tidings.client.topics import all_configs, summary_of
from tidings.clock import SystemClock
from tidings.errors import Conflict, InvalidRequest, Unavailable
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import columns_of

READS_MAX = 10
"""How often one refresh reads on because compaction may have overtaken it."""

RECENT_MAX = 4
RECENT_S = 300.0
"""A client keeps that many accounts for that long. A reader that lags can miss a tombstone."""

_POLICY = "cleanup.policy"

_recent: WeakKeyDictionary[Cluster, deque[LetterAccount]] = WeakKeyDictionary()

_encode, _decode = msgspec.json.encode, msgspec.json.Decoder(Entry).decode


class AccountForbidden(BrokerRefused):
    """The user lacks a right to keep the account."""

    def __init__(self, right: str) -> None:
        text = (
            f"this user lacks the right {right} on it. It is the account of sent letters. Keeping "
            "it needs Read and Write, and once Create"
        )
        super().__init__(f"topic {TOPIC}", ErrorCode.topic_authorization_failed, text)


@contextmanager
def _needing(right: str) -> Iterator[None]:
    try:
        yield
    except* BrokerRefused as failure:
        error = failure.exceptions[0]
        if isinstance(error, BrokerRefused) and error.code is ErrorCode.topic_authorization_failed:
            raise AccountForbidden(right) from None
        raise error from None


def mark_of(letter: Letter) -> Mark:
    """Return what the account knows a letter by."""
    return Mark(letter.record.partition, letter.record.offset, letter.job_id)


async def _source_of(cluster: Cluster, topic: str) -> tuple[Source, dict[int, int]]:
    """Return the ids of a topic, and its leaders. Raises BrokerRefused if it does not exist."""
    response = await cluster.metadata([topic])
    check(f"topic {topic}", response.topics[0].error_code)
    found = summary_of(response.topics[0])
    leaders = found.leaders if min(found.leaders.values()) >= 0 else await cluster.leaders(topic)
    return Source(getattr(response, "cluster_id", None) or "", str(found.topic_id or "")), leaders


class LetterAccount:
    """The part of a cluster's account that is about one topic."""

    def __init__(self, topic: str, source: Source, old_group: str | None = None) -> None:
        """The account is empty until `refresh`. For `old_group`, see `old_commits`."""
        self.topic = topic
        self.source = source
        self.starts: dict[int, int] = {}
        """The start offsets of the topic, which were read after the entries."""
        self.kept_until_s = asyncio.get_running_loop().time() + RECENT_S
        self._old_group = old_group
        self._prefix = f"{topic}/".encode()
        self._leaders: dict[int, int] = {}
        self._clear()

    def _clear(self) -> None:
        self.tally = Tally()
        self._position = 0
        self._is_checked = False
        self._expiries: dict[str, dict[int, int]] = {}
        self._unreadable: dict[str, str] = {}
        # What was taken over from the old group, and is not written yet. None until it is read.
        self._unsaved: dict[str, Entry] | None = None

    @property
    def version(self) -> str:
        """Changes whenever the tally may have changed."""
        return f"{self._position}.{len(self._unsaved or ())}"

    async def refresh(self, cluster: Cluster) -> None:
        """Read all entries that were written before this call.

        Raises:
            AccountForbidden: The user may not read the account.
            Conflict: The letters' topic was created again.
            InvalidRequest: An entry cannot be read.
        """
        with _needing("Read"):
            await self._read(cluster)
        for key, problem in self._unreadable.items():
            raise InvalidRequest(
                f"{problem} Upgrade Tidings, or send a tombstone for the key {key}."
            )
        # An entry is removed after its letters, so the topic must be looked at last.
        await self.check_source(cluster)
        self.starts = await admin.offsets(cluster, self.topic, self._leaders, admin.EARLIEST)
        if self._unsaved is None:
            self._unsaved = await self._take_over(cluster)

    async def check_source(self, cluster: Cluster) -> None:
        """Raise Conflict if the letters' topic was created again."""
        source, self._leaders = await _source_of(cluster, self.topic)
        if source != self.source:
            raise Conflict(f"{self.topic} was deleted and created again. Start again.")

    async def _read(self, cluster: Cluster) -> None:
        try:
            leaders = await cluster.leaders(TOPIC, partition=0)
        except BrokerRefused as refused:
            if refused.code is not ErrorCode.unknown_topic_or_partition:
                raise
            if self._position:
                self._clear()
            return
        for _ in range(READS_MAX):
            (end,) = (await admin.offsets(cluster, TOPIC, leaders, admin.LATEST)).values()
            if end < self._position:
                self._clear()
            unread, positions = end - self._position, {0: self._position}
            if unread and not self._position:
                positions = await admin.offsets(cluster, TOPIC, leaders, admin.EARLIEST)
            async for record in consume(cluster, TOPIC, leaders, positions, {0: end}):
                if (record.fields.key or b"").startswith(self._prefix):
                    await self._apply(cluster, record)
                self._position, unread = record.offset + 1, unread - 1
                await asyncio.sleep(0)
            self._position = end
            # Compaction may have removed a claim because of an outcome beyond that end.
            if not unread:
                return
        raise Unavailable(f"{TOPIC} is compacted faster than it can be read")

    async def _apply(self, cluster: Cluster, record: ConsumedRecord) -> None:
        _, raw_key, value, _ = record.fields
        key = (raw_key or b"").decode(errors="replace")
        self._unreadable.pop(key, None)
        try:
            entry = None if value is None else _decode(value)
        except msgspec.MsgspecError as error:
            self._unreadable[key] = f"Offset {record.offset} of {TOPIC} is no valid entry: {error}."
            return
        self._expiries.pop(key, None)
        if entry is not None:
            is_current = await self._is_current(cluster, entry)
            self._expiries[key] = entry.expiry if is_current else {}
            entry = entry if is_current else None
        self.tally.apply(key, entry)

    async def _is_current(self, cluster: Cluster, entry: Entry) -> bool:
        """Return whether an entry is about this topic, and not about an earlier one."""
        mine, its = self.source, entry.source
        if mine.topic_id and its.topic_id and mine.cluster_id == its.cluster_id:
            return mine == its
        # The cluster has no topic ids, or both topics were copied from another cluster.
        number, last = entry.partition, entry.spans[-1][1]
        for record in await records_at(cluster, self.topic, {number: [last]}):
            return entry.last_time_ms in (None, record.fields.timestamp_ms)
        leaders = await cluster.leaders(self.topic)
        return last < (await admin.offsets(cluster, self.topic, leaders, admin.LATEST)).get(
            number, 0
        )

    async def _take_over(self, cluster: Cluster) -> dict[str, Entry]:
        """Add what the old group has and the account lacks to the tally, and return it."""
        old = await old_account(cluster, self.topic, self._leaders, self._old_group)
        entries = {}
        for (state, number), spans in old.items():
            offsets = OffsetSet(spans)
            offsets.remove(self.tally.closed(number, []).spans())
            for claim in self.tally.claims.values():
                if (claim.entry.to, claim.entry.partition) == (EVERY_TOPIC, number):
                    offsets.remove(claim.entry.spans)
            if new := offsets.spans(self.starts[number]):
                last = await records_at(cluster, self.topic, {number: [new[-1][1]]})
                entries[self.new_key()] = Entry(
                    state=state,
                    to=EVERY_TOPIC,
                    source=self.source,
                    partition=number,
                    spans=new,
                    last_time_ms=last[0].fields.timestamp_ms if last else None,
                )
        for key, entry in entries.items():
            self.tally.apply(key, entry)
        return entries

    def new_key(self) -> str:
        """Return the key for a new entry."""
        return f"{self.topic}/{token_hex(12)}"

    async def entry_for(
        self, cluster: Cluster, state: State, to: str, letters: Sequence[Letter], sending: str = ""
    ) -> Entry:
        """Return an entry for some letters of one partition, which are in order."""
        # Of two letters for one job, a user may discard one in order to send the other.
        job_ids = [] if state == DISCARDED else [*filter(None, (each.job_id for each in letters))]
        ends = await self.ends(cluster) if job_ids else {}
        return Entry(
            state=state,
            to=to,
            source=self.source,
            partition=letters[0].record.partition,
            spans=spans_of(letter.record.offset for letter in letters),
            last_time_ms=letters[-1].record.fields.timestamp_ms,
            job_ids=job_ids,
            ends={number: end for number, end in ends.items() if end > self.starts.get(number, 0)},
            is_origin=all(letter.failure.topics == [to] for letter in letters),
            sending=sending,
        )

    async def ends(self, cluster: Cluster) -> dict[int, int]:
        """Return the end offsets of the topic, before its first open transactions."""
        return await admin.offsets(cluster, self.topic, self._leaders, admin.LATEST, committed=True)

    def expired(self) -> list[str]:
        """Return the keys of the entries whose letters were deleted before the last refresh."""
        return [
            key
            for key, expiry in self._expiries.items()
            if all(self.starts.get(number, 0) >= end for number, end in expiry.items())
        ]

    async def write(self, cluster: Cluster, entries: Mapping[str, Entry | None]) -> None:
        """Append entries in their order, after any that were taken over. None removes an entry.

        Raises:
            AccountForbidden: The user may not create the account, or write to it.
            InvalidRequest: Retention applies to the account's topic.
            Indeterminate: Some of the first entries may be stored.
        """
        if not (pairs := [*(self._unsaved or {}).items(), *entries.items()]):
            return
        if not self._is_checked:
            await _create_or_check(cluster)
            self._is_checked = True
        now_ms = SystemClock().now_ms()
        records = columns_of(
            [
                (now_ms, key.encode(), None if entry is None else _encode(entry), ())
                for key, entry in pairs
            ]
        )

        async def append(leaders: Mapping[int, int]) -> None:
            results = await Producer(cluster, TOPIC, leaders, Compression.NONE).send(records)
            for outcome in results.failures().values():
                if outcome.error is not None:
                    raise outcome.error

        with _needing("Write"):
            await cluster.on_leaders(TOPIC, await cluster.leaders(TOPIC, partition=0), append)
        self._unsaved = self._unsaved and {}


async def account_of(cluster: Cluster, topic: str, old_group: str | None = None) -> LetterAccount:
    """Return the account of a topic, to be refreshed. It may be one that this client has read.

    Raises:
        BrokerRefused: There is no such topic.
    """
    source, _ = await _source_of(cluster, topic)
    if old_group or not source.topic_id:
        return LetterAccount(topic, source, old_group)
    recent = _recent.setdefault(cluster, deque(maxlen=RECENT_MAX))
    for account in recent:
        if account.source == source and asyncio.get_running_loop().time() < account.kept_until_s:
            return account
    recent.append(LetterAccount(topic, source))
    return recent[-1]


async def done_count(cluster: Cluster, topic: str, destinations: Collection[str]) -> int:
    """Return how many letters of a topic were discarded, sent back, or sent to `destinations`."""
    account = await account_of(cluster, topic)
    await account.refresh(cluster)
    starts = account.starts.items()
    return sum(size_of(account.tally.done(n, destinations).spans(start)) for n, start in starts)


async def _create_or_check(cluster: Cluster) -> None:
    (described,) = (await cluster.metadata([TOPIC])).topics
    if described.error_code == ErrorCode.unknown_topic_or_partition:
        with _needing("Create"):
            try:
                await admin.create_topic(cluster, TOPIC, 1, -1, {_POLICY: "compact"})
            except BrokerRefused as refused:
                if refused.code is not ErrorCode.topic_already_exists:
                    raise
        await admin.wait_until_served(cluster, TOPIC)
    describe = partial(all_configs, cluster, TOPIC)
    for config in await with_retries(describe, [ErrorCode.unknown_topic_or_partition]) or ():
        if config.name == _POLICY and config.value != "compact":
            remedy = cluster.commands.line(
                "topics alter", "--config", f"{_POLICY}=compact", name=TOPIC
            )
            raise InvalidRequest(
                f"Retention would delete the account of sent letters in {TOPIC}. Run `{remedy}`."
            )
