"""All planted bugs. Each changes one place in the source, and `make sim-mutants` catches it."""

from tests.support.mutants.backups import BACKUP_MUTANTS
from tests.support.mutants.cluster import CLUSTER_MUTANTS
from tests.support.mutants.compaction import COMPACTION_MUTANTS
from tests.support.mutants.damage import DAMAGE_MUTANTS
from tests.support.mutants.delivery import DELIVERY_MUTANTS
from tests.support.mutants.erasure import ERASURE_MUTANTS
from tests.support.mutants.histories import HISTORY_MUTANTS
from tests.support.mutants.integrity import INTEGRITY_MUTANTS
from tests.support.mutants.runner import Mutant
from tests.support.mutants.slowness import SLOWNESS_MUTANTS
from tests.support.mutants.transactions import TRANSACTION_MUTANTS
from tests.support.mutants.upkeep import UPKEEP_MUTANTS
from tidings.simulator.focused_plans import PUBLISHING, UPKEEP
from tidings.simulator.rollback_simulation import RESTORED

PUBLISHER = "engine/write/publisher.py"
STATE = "core/state.py"
LANE = "engine/write/lane.py"
CONTENTS = "engine/write/contents.py"
JOURNAL = "engine/journal.py"
GOSSIP = "challenge/node/designs/gossip.py"
LISTS = "challenge/node/designs/offset_list.py"
NAIVE = "challenge/node/designs/naive.py"

MUTANTS = [
    *BACKUP_MUTANTS,
    *DELIVERY_MUTANTS,
    *CLUSTER_MUTANTS,
    *UPKEEP_MUTANTS,
    *ERASURE_MUTANTS,
    *COMPACTION_MUTANTS,
    *DAMAGE_MUTANTS,
    *HISTORY_MUTANTS,
    *INTEGRITY_MUTANTS,
    *SLOWNESS_MUTANTS,
    *TRANSACTION_MUTANTS,
    Mutant(
        "an append without a response counts as stored",
        PUBLISHER,
        "                ambiguous = True\n",
        "                self._journal.learn(slot, [data]); return True\n",
    ),
    Mutant(
        "an append without a response counts as failed, and the next slot is tried",
        PUBLISHER,
        "                ambiguous = True\n",
        "                self._journal.note_filled(slot); return False\n",
    ),
    Mutant(
        "an append is retried with different contents",
        PUBLISHER,
        "                outcome = await self._append(slot, data, entry)\n",
        '                data = encode_entry(Entry("x", 0, [])) if ambiguous else data\n'
        "                outcome = await self._append(slot, data, entry)\n",
    ),
    Mutant(
        "a publisher mistakes a lost slot for its own",
        PUBLISHER,
        "                        return held == data\n                    return ambiguous",
        "                        return True\n                    return ambiguous",
    ),
    Mutant(
        "a publisher skips a slot after losing one",
        PUBLISHER,
        "            losses += 1\n",
        "            losses += 1; self._journal.note_filled(Slot(slot + 1))\n",
    ),
    Mutant(
        "a submission is withdrawn before its slot is known to be filled",
        PUBLISHER,
        "            is_ours = await self._fill(slot, data, entry)\n",
        "            is_ours = await self._fill(slot, data, entry) or True\n",
    ),
    Mutant(
        "a repeated submission is applied twice",
        STATE,
        "if self.is_settled(origin, number) or not slot",
        "if not slot",
    ),
    Mutant(
        "an origin is forgotten while its submission can still be repeated",
        "core/fold/pages.py",
        "        if last_slot >= state.next_slot\n",
        "        if last_slot >= state.next_slot + 1000\n",
        PUBLISHING,
    ),
    Mutant(
        "a committed offset moves backward",
        "core/groups.py",
        "and offset < before.offset and not operation.may_move_back",
        "and False",
    ),
    Mutant(
        "an operation on a deleted topic is applied to its successor",
        "core/fold/contents.py",
        "topic_id == ANY_TOPIC or self.level < FENCED_LEVEL",
        "True",
        UPKEEP,
    ),
    Mutant(
        "the versions of a deleted group are reused",
        "core/groups.py",
        "(group.version or self.deleted_version) + 1",
        "operation.version",
        UPKEEP,
    ),
    Mutant(
        "a checkpoint forgets the format level",
        "core/checkpoint.py",
        "    state.level, state.history = checkpoint.level, checkpoint.history\n",
        "    state.history = checkpoint.history\n",
    ),
    Mutant(
        "a node does not notice that its store was rolled back",
        JOURNAL,
        "            raise RolledBack(anchor.slot)\n",
        "            pass\n",
        RESTORED,
    ),
    Mutant(
        "a gossiped entry is folded without checking its predecessor",
        JOURNAL,
        "        if anchor is None:\n",
        "        if True:\n",
        RESTORED,
    ),
    Mutant(
        "an entry is appended without checking its predecessor",
        PUBLISHER,
        "slot, data, entry.before, needed",
        'slot, data, b"", needed',
        RESTORED,
        "tests/engine/test_store_rollback.py::test_node_detects_rollback_after_slots_are_refilled",
    ),
    Mutant(
        "an entry refers to a blob that a replica lacks",
        "engine/write/lost_blobs.py",
        "        if submission.blob_number > 0:\n",
        "        if False:\n",
        RESTORED,
    ),
    Mutant(
        "a checkpoint is named although the store went back while its blob was read",
        "engine/upkeep/trimming.py",
        "of the store.\n            await self._journal.barrier()\n",
        "of the store.\n",
        test="tests/engine/upkeep/test_trimming.py::"
        "test_j3_checkpoint_is_not_published_if_store_rolls_back_during_read_back",
    ),
    Mutant(
        "sections are released twice",
        "core/fold/garbage.py",
        "known is None or known.collected_offset != operation.from_offset",
        "known is None",
    ),
    Mutant(
        "a blob is offered before it is durable",
        LANE,
        "        await self._writer.put(name, data, is_urgent)\n",
        "        self._loop.create_task(self._writer.put(name, data, is_urgent))\n",
    ),
    Mutant(
        "a blob name is reused",
        LANE,
        "            self._blob_number += 1\n",
        "            self._blob_number = 1\n",
    ),
    Mutant(
        "an expired submission is reported as applied",
        LANE,
        "            if results:\n                return results\n",
        "            from tidings.core.results import Placed\n"
        "            return results or [Placed(0)] * len(operations)\n",
        PUBLISHING,
        test="tests/engine/write/test_submitter.py::"
        "test_expired_submission_is_resubmitted_and_applied_once",
    ),
    Mutant(
        "a submission is renewed while the old one can still be applied",
        LANE,
        "        if slot >= outstanding.last_slot:\n",
        "        if slot >= outstanding.last_slot - 200:\n",
        PUBLISHING,
    ),
    Mutant(
        "submission numbers do not increase",
        LANE,
        "            self._number += 1\n",
        "            self._number = 1\n",
    ),
    Mutant(
        "results go to the wrong requests",
        CONTENTS,
        "complete(outcomes[start:end])",
        "complete(outcomes[len(results) - end : len(results) - start])",
    ),
    Mutant(
        "entries are folded out of order",
        JOURNAL,
        "while (held := self._ahead.take(self.state.next_slot)) is not None:",
        "while (held := self._ahead.take(next(iter(self._ahead._held), Slot(-1)))) is not None:",
    ),
    Mutant(
        "the first slot of a gossip message is off by one",
        "engine/write/gossip.py",
        "            start = Slot(self._filled_here - len(batch))\n",
        "            start = Slot(self._filled_here - len(batch) + 1)\n",
    ),
    Mutant(
        "a barrier does not read the store",
        "engine/barriers.py",
        "            await self._catch_up()\n",
        "            pass\n",
    ),
    Mutant(
        "a gap is never closed",
        JOURNAL,
        "            if await self._read_on(count) < count:\n                return\n\n",
        "            await asyncio.sleep(count)\n",
    ),
    Mutant(
        "a rejected append counts as stored",
        PUBLISHER,
        "                await self._after_rejection(entry, error, is_refusable=not ambiguous)\n",
        "                self._journal.learn(slot, [data]); return True\n",
    ),
    Mutant(
        "a submission is refused although an earlier append of it got no response",
        PUBLISHER,
        "                if ambiguous:\n",
        "                if False:\n",
        PUBLISHING,
    ),
    Mutant(
        "a submission is refused although it was forwarded to another node",
        LANE,
        "            self._publisher.offer(wanted_part(), None, wanted_part)\n",
        "            self._publisher.offer(wanted_part(), self._refused, wanted_part)\n",
        PUBLISHING,
    ),
    Mutant(
        "the caller of a refused submission is not notified",
        PUBLISHER,
        "                offer.refuse(error)\n",
        "                pass\n",
    ),
    Mutant(
        "an entry refers to a blob that was rejected",
        "engine/write/blob_writer.py",
        "            raise NotStored(",
        "            return\n            raise NotStored(",
        PUBLISHING,
    ),
    Mutant(
        "the blob of a rewritten page is deleted with the page that was open",
        "core/fold/garbage.py",
        "    if changed:\n        del state.open_blobs[blob.name]\n",
        "    if changed:\n",
    ),
    Mutant(
        "a submission can use a doomed blob",
        STATE,
        "        if not self.blob_numbers.take(origin, number, now_ms):\n",
        "        if not self.blob_numbers.take(origin, number, now_ms) and False:\n",
    ),
    Mutant(
        "a lane uses a number that was not reserved",
        LANE,
        "            if held is not None and number < held.end_number:\n",
        "            if True:\n",
    ),
    Mutant(
        "a writer does not delete its doomed blob",
        "engine/write/uploader.py",
        "if fate is not Fate.USED:",
        "if fate is Fate.UNUSED:",
        UPKEEP,
        test="tests/engine/upkeep/test_orphans.py::"
        "test_paused_writer_stores_blob_again_if_its_number_was_doomed",
    ),
    Mutant(
        "a timeout is reported as a definite failure",
        "challenge/node/node.py",
        "                ErrorCode.TIMEOUT, f",
        "                ErrorCode.TEMPORARILY_UNAVAILABLE, f",
        PUBLISHING,
        test="tests/challenge/node/test_node.py::"
        "test_hung_request_is_answered_before_the_client_timeout",
    ),
    Mutant(
        "a poll of `gossip` skips a hole",
        GOSSIP,
        "            records = gapless(wanted, await self._read(key, index, wanted))\n",
        "            found = await self._read(key, index, wanted)\n"
        "            records = [(offset, found[offset]) for offset in wanted if offset in found]\n",
        "gossip",
    ),
    Mutant(
        "`gossip` declares a hole without writing its tombstone",
        GOSSIP,
        "                if await self._records.create(key, offset, TOMBSTONE):\n",
        "                if True:\n",
        "gossip",
    ),
    Mutant(
        "`offset-list` stores a record again at the next offset after a lost response",
        LISTS,
        "                await backoff.pause()\n                continue\n            claim.offset",
        "                created = False\n            claim.offset",
        "offset-list",
    ),
    Mutant(
        "a poll of `offset-list` skips records that its stale view lacks",
        LISTS,
        "message_records(gapless(wanted, found))",
        "message_records([(offset, found[offset]) for offset in wanted if offset in found])",
        "offset-list",
    ),
    Mutant(
        "`naive` repeats an append whose outcome is unknown",
        NAIVE,
        "                if done:\n",
        "                if done and False:\n",
        "naive",
    ),
    Mutant(
        "a committed offset on lin-kv moves backward",
        "challenge/node/committed_offsets.py",
        "while known is None or known < offset:",
        "while known is None or known != offset:",
        "naive",
    ),
]
