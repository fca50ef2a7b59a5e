"""Writes a dead letter for each record that a share group gives up on (KIP-1191).

    H6  a failed record gets exactly one letter, and is archived only with that letter.

One atomic write appends the letters and saves the share partition, whose version fences former
leaders. So other producers of the dead-letter topic do not matter.
"""

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from itertools import islice

from tidings.core.sharing import Failure
from tidings.core.topics import Topic
from tidings.engine.calls.base import cursors_of
from tidings.engine.log import Log, NewBatch
from tidings.engine.read.cursor import Position, ReadPlan, RecordBatch, size_of_batches
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.topic_configs import DEAD_LETTERS_ENABLE as ENABLE
from tidings.kafka.configs.broker_configs import DEAD_LETTER_PREFIX
from tidings.kafka.configs.cluster_configs import ClusterConfigs
from tidings.kafka.configs.group_configs import GroupConfigs
from tidings.kafka.groups.letter_intents import LetterIntents
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.ports import Clock
from tidings.protocol.batches.record_batch import Refusal, is_compressed
from tidings.system.log_throttle import LogThrottle
from tidings.topics.append_rules import Accepted, rules_of
from tidings.topics.creation import create_topic
from tidings.topics.share_documents import ShareKey
from tidings.topics.share_letters import ShareLetters
from tidings.topics.workers import Workers
from tidings.types import Offset, TopicPartition

LETTERS_MAX = 500
"""The maximum number of letters in one batch."""

PARTITIONS_AT_ONCE = 16
"""The maximum number of share partitions whose letters are written concurrently."""

READ_BYTES = 1024 * 1024

ON_LOOP_LETTERS_MAX = 20
ON_LOOP_BYTES_MAX = 4096
"""More letters, and those of larger or compressed batches, are built on a thread."""

WARNINGS_MAX = 100
"""The maximum number of warnings per minute."""

_CREATED_CONFIGS = {ENABLE: "true", "message.timestamp.type": "CreateTime"}

logger = logging.getLogger(__name__)


class DeadLetters:
    """Writes the letters of the share partitions that this broker leads."""

    def __init__(
        self,
        log: Log,
        groups: GroupConfigs,
        cluster: ClusterConfigs,
        clock: Clock,
        workers: Workers,
    ) -> None:
        self._log = log
        self._groups = groups
        self._cluster = cluster
        self._clock = clock
        self._workers = workers
        self._intents = LetterIntents(log, workers)
        self._throttle = LogThrottle()
        # Both are bounded by the number of share partitions in memory.
        self._waiting: dict[ShareKey, LiveSharePartition] = {}
        self._paused: dict[ShareKey, LiveSharePartition] = {}
        self._has_waiting = asyncio.Event()

    def write_soon(self, live: LiveSharePartition) -> None:
        """Write the letters for the failed records of a partition in the background."""
        if self._paused.get(live.key) is not live:
            self._waiting[live.key] = live
            self._has_waiting.set()

    def resume(self) -> None:
        """Try again to write the letters that could not be written."""
        paused, self._paused = self._paused, {}
        for live in paused.values():
            if not live.is_given_up:
                self.write_soon(live)

    async def run(self) -> None:
        """Write letters until cancelled."""
        while True:
            await self._has_waiting.wait()
            self._has_waiting.clear()
            while keys := list(islice(self._waiting, PARTITIONS_AT_ONCE)):
                async with asyncio.TaskGroup() as tasks:
                    for key in keys:
                        tasks.create_task(self._write_or_pause(self._waiting.pop(key)))

    async def _write_or_pause(self, live: LiveSharePartition) -> None:
        try:
            await self._write(live)
        except TidingsError as error:
            # The partition's next leader writes the letters of a partition that was dropped.
            if not live.is_given_up:
                self._paused[live.key] = live
                self._waiting.pop(live.key, None)
                self._warn(live.key, error)

    def _warn(self, key: ShareKey, error: TidingsError) -> None:
        now_s = asyncio.get_running_loop().time()
        has_room = self._throttle.has_room(key, now_s, WARNINGS_MAX)
        if has_room and self._throttle.suffix(key, now_s) is not None:
            logger.warning(
                "share group %r keeps failed records of topic %s, partition %d, until their dead "
                "letters can be written: %s",
                key.group_id,
                self._log.state.topic_ids.get(key.topic_id, "(deleted)"),
                key.partition,
                error,
            )

    async def _write(self, live: LiveSharePartition) -> None:
        """Write one batch of letters, and archive their records. That save schedules the next."""
        key, partition = live.key, live.partition
        settings = self._groups.of(key.group_id)
        failures = list(islice(partition.failures(), LETTERS_MAX))
        source = self._log.state.topic_ids.get(key.topic_id)
        if not failures or source is None or live.is_given_up:
            return
        offsets = [failure.offset for failure in failures]
        if settings.dead_letter_topic:
            name = TopicPartition(source, key.partition)
            letters = ShareLetters(key.group_id, name, copies=settings.copies_to_letters)
            batch = await self._next_batch(live, letters, name, failures)
            del offsets[batch.record_count :]
            if not self._intents.are_needed_for(live):
                await live.save_with_letters(batch, offsets, settings.sharing)
                return
            offsets = await self._intents.store(live, letters, batch, offsets)
        partition.archive(offsets, settings.sharing)
        live.wake()
        await live.save()

    async def _next_batch(
        self,
        live: LiveSharePartition,
        letters: ShareLetters,
        source: TopicPartition,
        failures: list[Failure],
    ) -> NewBatch:
        """Return the letters for the first of these failures, and at least one."""
        settings = self._groups.of(live.key.group_id)
        topic, name = await self._destination(live, settings.dead_letter_topic)
        originals = await self._originals(source, failures)
        if originals:
            last = max(originals[-1].last_offset, failures[0].offset)
            failures = [one for one in failures if one.offset <= last]
        batch = await self._batch(letters, failures, originals, topic, name)
        return NewBatch(
            name,
            batch.data,
            batch.header.record_count,
            max_timestamp_ms=batch.max_timestamp_ms,
            topic_id=topic.topic_id,
        )

    async def _originals(
        self, source: TopicPartition, failures: Sequence[Failure]
    ) -> Sequence[RecordBatch]:
        """Read the first of the failed records that retention has not deleted."""
        start = self._log.state.log_start_offset(source)
        first = next((one.offset for one in failures if one.offset >= start), None)
        if first is None:
            return ()
        position = Position(source, Offset(first), READ_BYTES)
        cursor = cursors_of(self._log).open(ReadPlan(1, lambda _: position))
        offset_count = failures[-1].offset + 1 - first
        return await cursor.read_offsets(0, position, offset_count, may_exceed=True)

    async def _batch(
        self,
        letters: ShareLetters,
        failures: Sequence[Failure],
        originals: Sequence[RecordBatch],
        topic: Topic,
        name: TopicPartition,
    ) -> Accepted:
        rules = rules_of(self._log.config_of(topic))
        if rules.schema_rules:
            raise InvalidRequest(f"{name.topic} requires schemas; turn its validation off")
        build = partial(letters.batch, failures, originals, rules, self._clock.now_ms())
        is_quick = (
            len(failures) <= ON_LOOP_LETTERS_MAX
            and size_of_batches(originals) <= ON_LOOP_BYTES_MAX
            and not any(is_compressed(batch.data) for batch in originals)
        )
        outcome = build() if is_quick else await self._workers.run(build)
        if isinstance(outcome, Refusal):
            raise InvalidRequest(f"{name.topic} refuses them: {outcome.text}")
        return outcome

    async def _destination(
        self, live: LiveSharePartition, name: str
    ) -> tuple[Topic, TopicPartition]:
        """Return where the next letters go. `name` is the group's dead-letter topic.

        Raises:
            InvalidRequest: The topic may not be used.
        """
        state, intent = self._log.state, live.partition.intent
        # An earlier append may have succeeded, or may still succeed, even if the config is new.
        if intent and (earlier := state.topic_ids.get(intent.topic_id)):
            return self._enabled_topic(earlier), TopicPartition(earlier, intent.partition)
        prefix = self._cluster.dead_letter_topic_prefix
        if not name.startswith(prefix):
            raise InvalidRequest(
                f"the topic name {name!r} must begin with {prefix!r}; see {DEAD_LETTER_PREFIX}"
            )
        if name not in state.topics and self._cluster.dead_letter_auto_create:
            await create_topic(self._log, name, self._cluster.num_partitions, _CREATED_CONFIGS)
        topic = self._enabled_topic(name)
        return topic, TopicPartition(name, live.key.partition % topic.partition_count)

    def _enabled_topic(self, name: str) -> Topic:
        topic = self._log.state.topics.get(name)
        if topic is None:
            raise InvalidRequest(f"topic {name!r} does not exist; create it with {ENABLE}=true")
        if not self._log.config_of(topic).errors_deadletterqueue_group_enable:
            raise InvalidRequest(f"topic {name} takes no dead letters; set {ENABLE}=true")
        return topic
