"""What a node has learned besides the state, mostly by running jobs. The planner only reads it.

Nothing here is stored. After a restart, the node repeats some reads.
"""

import math
from collections.abc import Hashable, Mapping
from typing import NamedTuple

from tidings.core.state import State
from tidings.core.steps import ENTRIES_PER_STEP, Steps
from tidings.engine.upkeep.free_space import FreeSpace
from tidings.engine.upkeep.jobs import (
    Job,
    LiveStart,
    Outcome,
    ReclaimExtent,
    ReclaimPage,
    Report,
)
from tidings.inputs.topic_configs import BLOB_MERGE_AGE, TopicDefaults
from tidings.types import Offset, TopicPartition


class DeadPrefix(NamedTuple):
    """The dead batches at the start of a section."""

    page: int
    size_bytes: int


class LiveSection(NamedTuple):
    """A partition's oldest unreleased section, if it was found to have live records."""

    topic_id: bytes
    start_offset: Offset
    end_offset: Offset


class Horizons(NamedTuple):
    """When the first and the last of some tombstones expire. By default, there are none."""

    first_ms: float = math.inf
    last_ms: int = 0

    def including(self, other: Horizons) -> Horizons:
        """Return the horizons of both groups of tombstones."""
        return Horizons(min(self.first_ms, other.first_ms), max(self.last_ms, other.last_ms))


class Attempt(NamedTuple):
    """The last attempt to reclaim the space of a page or an extent, if it was in vain."""

    version: Hashable
    report: Report

    def still_holds(self, version: Hashable, space: FreeSpace) -> bool:
        """Whether another attempt would end in the same way."""
        lacked_room = self.report.outcome is Outcome.NO_ROOM
        has_room = lacked_room and self.report.size_bytes <= space.room_bytes()
        return version == self.version and not has_room


class Findings:
    """The findings of one node, in one history."""

    def __init__(self) -> None:
        self.due_garbage: Mapping[Job, None] = {}
        """The garbage whose delete delay has ended."""
        self.live_sections: dict[TopicPartition, LiveSection] = {}
        self.is_recovering = False
        """Whether space was needed, and has been tight since."""
        self.purgeable_offsets: Mapping[TopicPartition, Offset] = {}
        """The offsets within sections up to which compacted batches may be purged."""
        self.has_recent_compactions = False
        """Whether such an offset is left out, because lookups may still need the batches."""
        self.prefixes: dict[LiveStart, DeadPrefix | None] = {}
        """The dead batches before each start, or None if the start could not be located."""
        self.page_attempts: dict[int, Attempt] = {}
        self.extent_attempts: dict[TopicPartition, Attempt] = {}
        self.padding_due_s = math.inf
        """The loop time from which the open page is padded for its garbage."""
        self.merge_ages_ms: Mapping[str, int] = {}
        """The topics whose blobs are merged, with their `blob.merge.age.ms`."""
        self.merge_due_ms: dict[int, float] = {}
        """When each page that was read can be merged, under those ages."""
        self.horizons: dict[str, Horizons] = {}
        """The tombstones of each compacted extent that this node has read, by its blob."""

    def note_space(self, space: FreeSpace, *, is_awaited: bool) -> None:
        """Take a measurement. `is_awaited` is whether a compaction waits for space."""
        is_needed = self.is_recovering or is_awaited
        is_recovering = space.is_short or (is_needed and space.is_tight())
        if is_recovering != self.is_recovering:
            self.page_attempts, self.extent_attempts = {}, {}
        self.is_recovering = is_recovering

    def note_attempt(self, job: ReclaimPage | ReclaimExtent, report: Report) -> None:
        """Remember a job that was in vain."""
        if report.outcome not in (Outcome.CLEAN, Outcome.LOW_YIELD, Outcome.NO_ROOM):
            return
        if isinstance(job, ReclaimPage):
            self.page_attempts[job.page] = Attempt(job.version, report)
        else:
            self.extent_attempts[job.partition] = Attempt(job.version, report)

    def forget_dead_targets(self, state: State) -> None:
        """Forget the attempts and prefixes of pages and partitions that no longer exist."""
        pages, partitions = state.collection.sizes, state.partitions
        self.page_attempts = {key: old for key, old in self.page_attempts.items() if key in pages}
        self.extent_attempts = {
            name: old for name, old in self.extent_attempts.items() if name in partitions
        }
        self.prefixes = {
            start: prefix
            for start, prefix in self.prefixes.items()
            if prefix is None or prefix.page in pages
        }

    def forget_unknown_prefixes(self) -> None:
        """Let the next round try again to locate the starts that could not be located."""
        self.prefixes = {start: prefix for start, prefix in self.prefixes.items() if prefix}

    def forget_deleted_partitions(self, state: State) -> None:
        """Forget the sections of deleted topics, once they may be the majority."""
        if len(self.live_sections) > 2 * len(state.partitions):
            self.live_sections = {
                name: known
                for name, known in self.live_sections.items()
                if name in state.partitions
            }

    def forget_replaced_extents(self, state: State) -> Steps[None]:
        """Forget the horizons of extents that no longer exist."""
        current: dict[str, None] = {}
        for count, partition in enumerate(list(state.partitions.values()) if self.horizons else ()):
            for extent in partition.extents:
                current[extent.document.name] = None
            if count % ENTRIES_PER_STEP == ENTRIES_PER_STEP - 1:
                yield
        self.horizons = {blob: known for blob, known in self.horizons.items() if blob in current}

    def note_merge_ages(self, state: State, defaults: TopicDefaults) -> Steps[None]:
        """Read the topics' configs, and forget the pages that are dead or affected by a change."""
        table = state.topic_table
        ages_ms: dict[str, int] = {}
        changed_from = math.inf
        if BLOB_MERGE_AGE in table.config_names or BLOB_MERGE_AGE in defaults.configured:
            for count, (name, topic) in enumerate(list(table.by_name.items()), start=1):
                if (age_ms := defaults.resolve(topic.configs).blob_merge_age_ms) >= 0:
                    ages_ms[name] = age_ms
                if ages_ms.get(name) != self.merge_ages_ms.get(name):
                    changed_from = min(changed_from, topic.created_page)
                if count % ENTRIES_PER_STEP == 0:
                    yield
        self.merge_ages_ms = ages_ms
        self.merge_due_ms = {
            page: due_ms
            for page, due_ms in self.merge_due_ms.items()
            if page < changed_from and page in state.collection.sizes
        }
