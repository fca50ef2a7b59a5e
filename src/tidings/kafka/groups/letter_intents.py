"""Writes each dead letter once while the journal has format level 10, as version 0.7.0 does.

That level cannot append a letter and save the share partition in one step. So the leader first
saves an *intent*: the partition that will get the letters, and its current end offset. Before each
append, a leader reads that partition from there on, and leaves out the letters that it finds. The
append names the offset that it expects, so it fails if any record has arrived since.

At level 11, this module only finishes the intents that were stored before.
"""

import asyncio
from functools import partial

import msgspec

from tidings.core.levels import QUEUES_LEVEL
from tidings.core.sharing import LetterIntent
from tidings.engine.log import Log, NewBatch
from tidings.errors import Conflict, TidingsError
from tidings.kafka.groups.live_share_partition import LiveSharePartition
from tidings.topics.share_letters import ShareLetters
from tidings.topics.workers import Workers
from tidings.types import Offset, TopicPartition

READ_BYTES = 1024 * 1024

ATTEMPTS_MAX = 20
"""How often an append may lose to other writers, before it waits for the next sweep."""


class LetterIntents:
    """Appends letters under an intent."""

    def __init__(self, log: Log, workers: Workers) -> None:
        self._log = log
        self._workers = workers
        # One share partition at a time appends, so that they cause no conflicts.
        self._turn = asyncio.Lock()

    def are_needed_for(self, live: LiveSharePartition) -> bool:
        """Whether the next letters of a partition must be written by this class."""
        return live.partition.intent is not None or self._log.state.level < QUEUES_LEVEL

    async def store(
        self, live: LiveSharePartition, letters: ShareLetters, batch: NewBatch, offsets: list[int]
    ) -> list[int]:
        """Append the letters for `offsets`, unless some failed records have letters already.

        Return the offsets that have a letter. The caller archives them, which ends the intent.

        Raises:
            Conflict: Another broker leads the partition, or other producers kept winning.
        """
        name, intent = batch.partition, live.partition.intent
        if intent is None or intent.topic_id != batch.topic_id:
            intent = LetterIntent(batch.topic_id, name.partition, self._log.state.end_offset(name))
            live.partition.set_intent(intent)
        await live.save()
        offset = Offset(intent.from_offset)
        async with self._turn:
            for attempt in range(ATTEMPTS_MAX):
                offset, written = await self._search(letters, name, offset)
                failures = live.partition.failures()
                if found := [one.offset for one in failures if one.offset in written]:
                    return found
                if live.is_outdated:
                    live.give_up()
                    raise Conflict("another broker has become the leader of the partition")
                if attempt and self._log.state.level >= QUEUES_LEVEL:
                    # The end has moved, so no earlier append under this intent can still succeed.
                    return []
                conditional = msgspec.structs.replace(batch, expected_offset=offset)
                (outcome,) = await self._log.append_all([conditional])
                if not isinstance(outcome, TidingsError):
                    return offsets
                if not isinstance(outcome, Conflict):
                    raise outcome
        raise Conflict(f"other producers keep writing to {name.topic}; finish the upgrade")

    async def _search(
        self, letters: ShareLetters, name: TopicPartition, offset: Offset
    ) -> tuple[Offset, set[int]]:
        """Read a partition from an offset on. Return its end, and the offsets that have letters."""
        written: set[int] = set()
        end = self._log.state.end_offset(name)
        offset = max(offset, self._log.state.log_start_offset(name))
        while offset < end and (batches := await self._log.fetch(name, offset, READ_BYTES)):
            written |= await self._workers.run(partial(letters.offsets_in, batches))
            offset = Offset(batches[-1].last_offset + 1)
        return max(offset, end), written
