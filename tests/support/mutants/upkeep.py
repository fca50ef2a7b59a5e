"""Planted bugs in pages, checkpoints, retention and garbage collection."""

from tests.support.mutants.runner import Mutant
from tidings.simulator.focused_plans import UPKEEP

TRIMMING = "engine/upkeep/trimming.py"
READER = "engine/read/reader.py"
GARBAGE = "engine/upkeep/garbage.py"
PLANNER = "engine/upkeep/planner.py"
REWRITING = "core/rewriting.py"
REWRITER = "engine/upkeep/rewriter.py"
NUMBERS = "core/blob_numbers.py"

UPKEEP_MUTANTS = [
    Mutant(
        "index entries are pruned before they are durable",
        "core/partition.py",
        "self._drop(min(below, self.durable_offset))",
        "self._drop(below)",
    ),
    Mutant(
        "a checkpoint forgets the pages that are not known to be durable",
        "core/checkpoint.py",
        "        state.unwritten[page.number] = page\n",
        "",
    ),
    Mutant(
        "a checkpoint forgets committed offsets",
        "core/checkpoint.py",
        "Groups(checkpoint.groups, ",
        "Groups({}, ",
    ),
    Mutant(
        "a checkpoint forgets which submissions were applied",
        "core/checkpoint.py",
        "    state.origins = checkpoint.origins\n",
        "    state.origins = {}\n",
    ),
    Mutant(
        "a page is marked durable although its segment was never stored",
        TRIMMING,
        "        if segment:\n",
        "        if segment and False:\n",
    ),
    Mutant(
        "entries are trimmed whose records are in no durable segment",
        TRIMMING,
        "Slot(min(checkpoint, state.durable_slot))",
        "state.next_slot",
    ),
    Mutant(
        "the index and the segment order batches differently",
        "core/segments.py",
        "    for part in page.sections:\n        for entry",
        "    for part in reversed(page.sections):\n        for entry",
    ),
    Mutant(
        "a reader does not retry after its records have moved",
        "engine/read/reader.py",
        "            await self._journal.barrier()\n            self._forget",
        "            raise Corrupt(name.topic)\n            self._forget",
        UPKEEP,
    ),
    Mutant(
        "a checkpoint forgets the number of the open page",
        "core/checkpoint.py",
        "    state.open_page = checkpoint.open_page\n",
        "    state.open_page = checkpoint.durable_pages\n",
    ),
    Mutant(
        "a page is collected while one of its sections is alive",
        "core/collection.py",
        "            if not self.live_sections[page]:\n",
        "            if self.live_sections[page] <= 1:\n",
    ),
    Mutant(
        "sections are dead as soon as they are sealed",
        "core/partition.py",
        "return min(max(self.log_start_offset, self.compacted_offset), self._sealed_offset)",
        "return self._sealed_offset",
    ),
    Mutant(
        "a checkpoint forgets what was released",
        "core/checkpoint.py",
        "            collected_offset=part.collected_offset,\n",
        "",
    ),
    Mutant(
        "retention deletes one batch too many",
        "engine/upkeep/retention.py",
        "before, before_bytes = kept.base_offset, _start_bytes(kept)",
        "before, before_bytes = Offset(kept.last_offset + 1), kept.end_bytes",
    ),
    Mutant(
        "the collector deletes the data blobs of the next page",
        GARBAGE,
        "            page = await self._reader.page(number, with_sections=False)",
        "            page = await self._reader.page(number + 1, with_sections=False)",
    ),
    Mutant(
        "a checkpoint is never stored",
        TRIMMING,
        "await self._put(name.blob, name.history, bytes(checkpoint), decode_checkpoint)\n",
        "pass\n",
        UPKEEP,
    ),
    Mutant(
        "a page is marked durable before it is stored",
        TRIMMING,
        "            await self._put_for(page, name, document, decode_page)\n",
        "            pass\n",
    ),
    Mutant(
        "a segment is not stored before its page",
        TRIMMING,
        "await self._put_for(page, name, segment, bytes)",
        "pass",
    ),
    Mutant(
        "slots are trimmed whose pages are not durable",
        TRIMMING,
        "        below = Slot(min(checkpoint, state.durable_slot))\n",
        "        below = Slot(checkpoint)\n",
    ),
    Mutant(
        "slots are trimmed above the checkpoint",
        TRIMMING,
        "        below = Slot(min(checkpoint, state.durable_slot))\n",
        "        below = state.next_slot\n",
    ),
    Mutant(
        "the current checkpoint is deleted",
        GARBAGE,
        "name.slot < self._named_slot]",
        "name.slot <= self._named_slot]",
    ),
    Mutant(
        "the data blobs of a dead page are never deleted",
        GARBAGE,
        "(*page.blobs, *page.former) if page else ()",
        "()",
    ),
    Mutant(
        "blobs are deleted one at a time, too slowly for short-lived nodes",
        "engine/upkeep/deletion.py",
        "CONCURRENT_DELETES_MAX = 16\n",
        "CONCURRENT_DELETES_MAX = 1\n",
        test="tests/engine/upkeep/test_backlog.py::"
        "test_delete_all_runs_concurrently_and_continues_after_failure",
    ),
    Mutant(
        "a small record that arrives during an upload waits for all its retries",
        "engine/write/request_queue.py",
        "if blocked.isdisjoint(item.order_keys):",
        "if True:",
        test="tests/engine/write/test_submitter.py::"
        "test_small_record_does_not_wait_for_a_slow_blob_put",
    ),
    Mutant(
        "merged blobs are merged again",
        REWRITING,
        " and not is_merged(name)",
        "",
        test="tests/engine/upkeep/test_merger.py::test_merged_blob_is_not_merged_again",
    ),
    Mutant(
        "a page is rewritten without a live section",
        REWRITING,
        "part.section.entries[-1].last_offset >= ends[part.partition]",
        "part.section.entries[-1].last_offset > ends[part.partition]",
    ),
    Mutant(
        "a page is rewritten from an outdated version",
        "core/collection.py",
        "or self.rewritten.get(page) != operation.before:",
        "or False:",
        test="tests/core/test_rewriting.py::test_e3_stale_rewrite_changes_nothing",
    ),
    Mutant(
        "a page is rewritten again before its former blobs are deleted",
        "core/collection.py",
        "size is None or page in self.unswept or ",
        "size is None or ",
        # The rewriter checks this too, so no simulation reaches the check of the fold.
        test="tests/core/test_rewriting.py::test_e3_stale_rewrite_changes_nothing",
    ),
    Mutant(
        "a rewritten page gets the bytes of the wrong batch",
        REWRITING,
        "        moved.append(entry)\n",
        "        moved.insert(0, entry)\n",
    ),
    Mutant(
        "blobs that a rewritten page still needs are deleted",
        REWRITING,
        "for name in (*held, document_blob) if name not in left]",
        "for name in (*held, document_blob)]",
    ),
    Mutant(
        "former blobs are deleted before the rewrite is in the journal",
        REWRITER,
        "        number, position = rewriting.page.number,",
        "        for former in rewriting.page.former:\n"
        "            await self._blobs.delete(former)\n"
        "        number, position = rewriting.page.number,",
        UPKEEP,
    ),
    Mutant(
        "former blobs of a page are forgotten before they are deleted",
        GARBAGE,
        "        await self._deleter.delete_all(page.former)\n",
        "",
    ),
    Mutant(
        "a reader with an index from before a rewrite reports batches as lost",
        READER,
        "            self._forget_locations(name)\n",
        "",
        UPKEEP,
    ),
    Mutant(
        "a rewrite drops the unreleased sections of a deleted topic",
        REWRITING,
        "condemned.name, condemned.collected_offset)",
        "condemned.name, condemned.sealed_offset)",
        test="tests/core/test_rewriting.py::"
        "test_sections_of_a_deleted_topic_are_kept_until_released",
    ),
    Mutant(
        "pages are forgotten before their blobs are deleted",
        GARBAGE,
        "        await self._blobs.delete(own_name)\n",
        "",
    ),
    Mutant(
        "deleted topics are not collected",
        PLANNER,
        "list(state.collection.condemned),",
        "list(state.collection.condemned)[1:],",
    ),
    Mutant(
        "a blob is deleted before the fold has doomed its number",
        PLANNER,
        "[job for job in numbered if job in due], pages",
        "[*(j for j in numbered if j in due), *map(jobs.DeleteNumberedBlobs, expired)], pages",
        UPKEEP,
    ),
    Mutant(
        "doomed blobs are never deleted",
        GARBAGE,
        "await self._deleter.delete_all([data_blob",
        "_ = ([data_blob",
    ),
    Mutant(
        "a skipped blob number is not doomed",
        NUMBERS,
        "        self._doom_below(origin, number, now_ms)\n        self._leave",
        "        self._leave",
        test="tests/core/test_blob_numbers.py::"
        "test_x2_using_a_blob_number_dooms_the_skipped_numbers",
    ),
    Mutant(
        "a new reservation does not doom the rest of the previous one",
        NUMBERS,
        "        self._doom_below(wanted.origin, wanted.first_number, now_ms)\n",
        "",
        test="tests/core/test_blob_numbers.py::test_x2_new_reservation_dooms_the_unused_numbers",
    ),
    Mutant(
        "expired reservations are never doomed",
        PLANNER,
        "if _is_abandoned(origin, reservation.reserved_ms, situation)",
        "if False",
    ),
    Mutant(
        "a checkpoint forgets which numbers are reserved",
        "core/checkpoint.py",
        "        checkpoint.blob_numbers,\n",
        "",
    ),
    Mutant(
        "outdated checkpoints are never deleted",
        GARBAGE,
        "            await self._blobs.delete(name.blob)\n",
        "",
    ),
    Mutant(
        "a writer does not delete its superseded checkpoint",
        TRIMMING,
        "                        await self._blobs.delete(name.blob)\n",
        "",
        test="tests/engine/upkeep/test_orphans.py::"
        "test_v4_superseded_checkpoint_is_deleted_by_its_writer",
    ),
]
