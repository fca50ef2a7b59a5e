"""Turns the dead sections of many partitions into operations that release them."""

from tidings.core.entry import Operation, ReleaseSections
from tidings.engine.journal import Journal
from tidings.engine.settings import Settings
from tidings.engine.upkeep.dead_sections import DeadSections, Walk
from tidings.engine.upkeep.findings import DeadPrefix, Findings, LiveSection
from tidings.engine.upkeep.jobs import LocateStarts, Outcome, ReleaseDeadSections, Report
from tidings.types import Offset

WALK_SECTIONS_MAX = 16
"""The maximum number of sections that one job releases from a partition."""

NOT_CONDEMNED = -1


class Releases:
    """Runs the jobs that walk through the sections of partitions."""

    def __init__(self, journal: Journal, sections: DeadSections, settings: Settings) -> None:
        self._journal = journal
        self._sections = sections
        self._settings = settings

    async def release(self, job: ReleaseDeadSections, findings: Findings) -> Report:
        """Return operations that release the oldest dead sections. MORE means that others remain.

        Raises:
            Unavailable, Corrupt: No section was found, and a page could not be read.
        """
        state = self._journal.state
        # Each walk, with the topic id and the key of a condemned partition.
        walks: list[tuple[Walk, bytes, int]] = []
        for name in job.partitions:
            if (part := state.partitions.get(name)) and (topic := state.topics.get(name.topic)):
                start, end = part.collected_offset, part.dead_offset
                walk = Walk(name, part.spine, topic.created_page, start, end)
                walks.append((walk, topic.topic_id, NOT_CONDEMNED))
        for key in job.condemned:
            if gone := state.collection.condemned.get(key):
                start, end = gone.collected_offset, gone.sealed_offset
                walks.append((Walk(gone.name, gone.spine, gone.created_page, start, end), b"", key))
        walks = [each for each in walks if each[0].start < each[0].end]
        share = self._settings.collect_sections_max // max(len(walks), 1)
        count_max = max(1, min(share, WALK_SECTIONS_MAX))
        failure = await self._sections.walk([walk for walk, _, _ in walks], count_max)
        operations: list[Operation] = []
        has_more = False
        for walk, topic_id, key in walks:
            dead = [section for section in walk.found if section.end_offset <= walk.end]
            end = dead[-1].end_offset if dead else walk.start
            if len(dead) < len(walk.found):
                live_end = walk.found[len(dead)].end_offset
                findings.live_sections[walk.name] = LiveSection(topic_id, end, live_end)
            elif dead and end < walk.end:
                has_more = True
            if dead:
                pages = [section.page for section in dead if section.page is not None]
                sizes = [section.size for section in dead if section.page is not None]
                operations.append(
                    ReleaseSections(walk.name, topic_id, key, walk.start, end, pages, sizes)
                )
        if failure and not operations:
            raise failure
        return Report(Outcome.MORE if has_more else Outcome.DONE, operations=operations)

    async def locate(self, job: LocateStarts, findings: Findings) -> Report:
        """Replace the findings' prefixes with those of the job's starts."""
        known, partitions = findings.prefixes, self._journal.state.partitions
        walks = [
            Walk(name, partitions[name].spine, 0, offset, Offset(offset + 1), measures_prefix=True)
            for name, offset in job.starts
            if (name, offset) not in known and name in partitions
        ]
        await self._sections.walk_readable(walks, 1)
        findings.prefixes = {start: known.get(start) for start in job.starts}
        for walk in walks:
            if walk.found and (page := walk.found[0].page) is not None:
                findings.prefixes[walk.name, walk.start] = DeadPrefix(page, walk.prefix_bytes)
        return Report(Outcome.DONE)
