"""Planted bugs: one line each, put into a copy of the source. The simulator must catch them all."""

from mutants_of_compaction import COMPACTION_MUTANTS
from mutants_of_damage import DAMAGE_MUTANTS
from mutants_of_transactions import TRANSACTION_MUTANTS
from mutants_of_upkeep import UPKEEP_MUTANTS
from planting import Mutant

from tidings.simulator.faults.restored import RESTORED

PUBLISHER = "engine/write/publisher.py"
STATE = "core/state.py"
LANE = "engine/write/lane.py"
SUBMITTER = "engine/write/submitter.py"
JOURNAL = "engine/journal.py"
GOSSIP = "challenge/node/designs/gossip.py"
LISTS = "challenge/node/designs/offset_list.py"
NAIVE = "challenge/node/designs/naive.py"

MUTANTS = [
    *UPKEEP_MUTANTS,
    *COMPACTION_MUTANTS,
    *DAMAGE_MUTANTS,
    *TRANSACTION_MUTANTS,
    Mutant(
        "an append that got no answer is taken for done",
        PUBLISHER,
        "                ambiguous = True\n",
        "                self._journal.learn(slot, [data]); return True\n",
    ),
    Mutant(
        "an append that got no answer is taken for failed, and the next slot tried",
        PUBLISHER,
        "                ambiguous = True\n",
        "                self._journal.note_filled(slot); return False\n",
    ),
    Mutant(
        "an append is repeated changed",
        PUBLISHER,
        "                outcome = await self._append(slot, data, entry)\n",
        '                data = encode_entry(Entry("x", 0, [])) if ambiguous else data\n'
        "                outcome = await self._append(slot, data, entry)\n",
    ),
    Mutant(
        "a lost slot is taken for ours",
        PUBLISHER,
        "                        return held == data\n                    return ambiguous",
        "                        return True\n                    return ambiguous",
    ),
    Mutant(
        "a slot is skipped after a loss",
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
        "a submission that is repeated is applied again",
        STATE,
        "if self.is_settled(origin, number) or not slot",
        "if not slot",
    ),
    Mutant(
        "an origin is forgotten while it may come again",
        STATE,
        "            if last_slot >= self.next_slot\n",
        "            if last_slot >= self.next_slot + 1000\n",
    ),
    Mutant(
        "a committed offset goes back",
        "core/groups.py",
        "and offset < before.offset and not operation.may_move_back",
        "and False",
    ),
    Mutant(
        "an operation on a topic that is gone is done to the one that has its name",
        STATE,
        "topic_id == ANY_TOPIC or self.level < FENCED_LEVEL",
        "True",
    ),
    Mutant(
        "versions of a deleted group are used again",
        "core/groups.py",
        "(group.version or self.deleted_version) + 1",
        "operation.version",
    ),
    Mutant(
        "a checkpoint forgets the format level",
        "core/checkpoint.py",
        "    state.level = checkpoint.level\n",
        "",
    ),
    Mutant(
        "a node does not see that its store went back",
        JOURNAL,
        "                if not found or mark_of(found[0]) != newest:\n",
        "                if False:\n",
        RESTORED,
    ),
    Mutant(
        "an entry that somebody sent is folded whatever it follows",
        JOURNAL,
        "        if self._newest is None or not self._may_go_back:\n",
        "        if True:\n",
        RESTORED,
    ),
    Mutant(
        "an entry is appended whatever is in the slot before",
        PUBLISHER,
        "slot, data, entry.before, needed",
        'slot, data, b"", needed',
        RESTORED,
    ),
    Mutant(
        "an entry names a blob that a replica lacks",
        "engine/write/lost_blobs.py",
        "for each in submissions if each.blob_number > 0",
        "for each in submissions if False",
        RESTORED,
    ),
    Mutant(
        "sections are released twice",
        STATE,
        "known is None or known.collected_offset != operation.from_offset",
        "known is None",
    ),
    Mutant(
        "a blob is offered before it is durable",
        LANE,
        "            await self._writer.put(name, data)\n",
        "            asyncio.get_running_loop().create_task(self._writer.put(name, data))\n",
    ),
    Mutant(
        "a blob's name is used again",
        LANE,
        "            self._blob_number += 1\n",
        "            self._blob_number = 1\n",
    ),
    Mutant(
        "a submission that expired is answered as if it had been applied",
        LANE,
        "            if results:\n                return results\n",
        "            return results or [Placed(Offset(0))] * len(operations)\n",
    ),
    Mutant(
        "a submission is made anew while the old one may still be applied",
        LANE,
        "        if slot >= outstanding.last_slot:\n",
        "        if slot >= outstanding.last_slot - 200:\n",
    ),
    Mutant(
        "numbers of submissions do not go up",
        LANE,
        "            self._number += 1\n",
        "            self._number = 1\n",
    ),
    Mutant(
        "results go to the wrong requests",
        SUBMITTER,
        "set_result(results[start:end])",
        "set_result(results[len(results) - end : len(results) - start])",
    ),
    Mutant(
        "entries are folded out of order",
        JOURNAL,
        "while (held := self._ahead.take(self.state.next_slot)) is not None:",
        "while (held := self._ahead.take(next(iter(self._ahead._held), Slot(-1)))) is not None:",
    ),
    Mutant(
        "gossip's start is off by one",
        "engine/write/gossip.py",
        "            start = Slot(self._filled_here - len(batch))\n",
        "            start = Slot(self._filled_here - len(batch) + 1)\n",
    ),
    Mutant(
        "a barrier does not ask the store",
        JOURNAL,
        "_barrier_waiters, []\n            try:\n                await self.catch_up()\n",
        "_barrier_waiters, []\n            try:\n                pass\n",
    ),
    Mutant(
        "a gap is never closed",
        JOURNAL,
        "            if await self._read_on(count) < count:\n                return\n\n",
        "            await asyncio.sleep(count)\n",
    ),
    Mutant(
        "an append that was refused is taken for done",
        PUBLISHER,
        "                self._hand_back(entry, error)\n",
        "                self._journal.learn(slot, [data]); return True\n",
    ),
    Mutant(
        "a submission is handed back though an append of it got no answer",
        PUBLISHER,
        "                if ambiguous:\n",
        "                if False:\n",
    ),
    Mutant(
        "a submission is handed back though another node was asked to publish it",
        LANE,
        "            self._publisher.offer(submission, None, is_wanted)\n",
        "            self._publisher.offer(submission, self._refused, is_wanted) \n",
    ),
    Mutant(
        "who submitted what was refused is not told",
        PUBLISHER,
        "                offer.refuse(error)\n",
        "                pass\n",
    ),
    Mutant(
        "a blob that was refused is named all the same",
        "engine/write/blob_writer.py",
        "        if not own.is_stored:\n",
        "        if False:\n",
    ),
    Mutant(
        "the blob of a rewritten page goes with the page in which it was named",
        STATE,
        "        changed = self.collection.rewrite(operation, blob)\n        if changed:\n"
        "            del self._open_blobs[blob.name]\n",
        "        changed = self.collection.rewrite(operation, blob)\n        if changed:\n",
    ),
    Mutant(
        "an orphan is collected that is about to be published",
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
        "a writer leaves its own late blob",
        LANE,
        "            # been stored after the collector had deleted it.\n"
        "            await self._writer.delete(name)\n",
        "",
    ),
    Mutant(
        "a time-out is called definite",
        "challenge/node/node.py",
        "                ErrorCode.TIMEOUT, f",
        "                ErrorCode.TEMPORARILY_UNAVAILABLE, f",
    ),
    Mutant(
        "a poll of `gossip` steps over a hole",
        GOSSIP,
        "            records = gapless(wanted, await self._read(key, index, wanted))\n",
        "            found = await self._read(key, index, wanted)\n"
        "            records = [(offset, found[offset]) for offset in wanted if offset in found]\n",
        "gossip",
    ),
    Mutant(
        "a hole of `gossip` is settled without asking",
        GOSSIP,
        "                if await self._records.create(key, offset, TOMBSTONE):\n",
        "                if True:\n",
        "gossip",
    ),
    Mutant(
        "a record of `offset-list` that got no answer is stored at the next offset as well",
        LISTS,
        "                await backoff.pause()\n                continue\n            claim.offset",
        "                created = False\n            claim.offset",
        "offset-list",
    ),
    Mutant(
        "a poll of `offset-list` leaves out what its view does not show",
        LISTS,
        "message_records(gapless(wanted, found))",
        "message_records([(offset, found[offset]) for offset in wanted if offset in found])",
        "offset-list",
    ),
    Mutant(
        "an append of `naive` that got no answer is made again",
        NAIVE,
        "                if done:\n",
        "                if done and False:\n",
        "naive",
    ),
    Mutant(
        "a commit of the designs on lin-kv goes back",
        "challenge/node/committed_offsets.py",
        "while known is None or known < offset:",
        "while known is None or known != offset:",
        "naive",
    ),
]
