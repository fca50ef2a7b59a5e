"""Determines how far the application has read a topic, and how far it has committed."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from tidings.trouble.history.events import Event, What, has_client
from tidings.trouble.promises.records import LoggedRecord, Topics


class Commit(NamedTuple):
    """A committed offset that took effect."""

    effect: int
    """The index of the event at which the commit took effect."""
    event: int
    offset: int


class GroupPositions:
    """The final positions of the groups that read a topic."""

    def __init__(self, topic: str, group: str, events: Sequence[Event], topics: Topics) -> None:
        """`group` is the application's group; if it is empty, all groups count."""
        self.commits: dict[str, dict[int, list[Commit]]] = defaultdict(lambda: defaultdict(list))
        """The commits by group and partition, in the order in which they took effect."""
        self._offsets: dict[str, dict[int, int]] = defaultdict(dict)
        # The records that share groups have accepted or rejected: group, partition and offset.
        self._settled: set[tuple[str, int, int]] = set()
        # By partition: the offset of a rejected commit that no later commit has replaced.
        self._rejected: dict[int, int] = {}
        self._first_fetched: dict[int, int] = {}
        self._last_fetched: dict[int, int] = {}
        # By partition: the lowest fetch of the latest process, if the reader was restarted.
        self._resumed: dict[int, int] | None = None
        groups: dict[str, None] = {}
        for index, event in enumerate(events):
            if event.what is What.RESTARTED and (not has_client(event) or event.topic == topic):
                self._resumed = {}
            if event.topic != topic:
                continue
            partition, is_own = event.partition, group in ("", event.group)
            if event.what is What.POSITION and event.first > 0:
                self._offsets[event.group][partition] = event.first
            elif event.what is What.ACKNOWLEDGED and not _is_redelivered(event):
                groups[event.group] = None
                offsets = range(event.first, event.last + 1)
                self._settled.update((event.group, partition, offset) for offset in offsets)
            elif event.what is What.COMMITTED and (effect := topics.end_of(index)) is not None:
                self.commits[event.group][partition].append(Commit(effect, index, event.first))
                self._rejected.pop(partition, None)
            elif event.what is What.REFUSED and is_own and event.first >= 0:
                self._rejected[partition] = event.first
            elif event.what is What.FETCHED:
                self._note_fetch(event)
        for name, partitions in self.commits.items():
            for partition, commits in partitions.items():
                commits.sort()
                self._offsets[name][partition] = commits[-1].offset
        self._groups = [group] if group else [*groups, *self._offsets]

    def _note_fetch(self, event: Event) -> None:
        self._first_fetched.setdefault(event.partition, event.first)
        if self._resumed is not None:
            lowest = min(event.first, self._resumed.get(event.partition, event.first))
            self._resumed[event.partition] = lowest
        if event.last >= event.first:
            # Only the fetches of a share group have a group. It redelivers single records.
            earlier = self._last_fetched.get(event.partition, -1) if event.group else -1
            self._last_fetched[event.partition] = max(earlier, event.last)

    @property
    def has_groups(self) -> bool:
        """Whether the application's group is named, or any group has a position."""
        return bool(self._groups)

    def has_passed(self, record: LoggedRecord) -> bool:
        """Whether the application's group (or every group, if none is named) is past a record."""
        return self.has_groups and all(
            self._offsets[group].get(record.partition, 0) > record.offset
            or (group, record.partition, record.offset) in self._settled
            for group in self._groups
        )

    def has_tried_to_pass(self, record: LoggedRecord) -> bool:
        """Whether the group is past a record, or would be if its last commit had been accepted."""
        return self.has_passed(record) or self._rejected.get(record.partition, 0) > record.offset

    def has_received(self, record: LoggedRecord) -> bool:
        """Whether a client has fetched the partition from before a record to after it."""
        last = self._last_fetched.get(record.partition, -1)
        return not self.has_skipped(record) and record.offset <= last

    def has_skipped(self, record: LoggedRecord) -> bool:
        """Whether the first fetch of the partition began after a record."""
        return self._first_fetched.get(record.partition, 0) > record.offset

    def has_abandoned(self, record: LoggedRecord) -> bool:
        """Whether a consumer without committed offsets skipped a record when it was restarted."""
        resumed = (self._resumed or {}).get(record.partition, 0)
        return not self.has_groups and resumed > record.offset


def _is_redelivered(acknowledgement: Event) -> bool:
    return "release" in acknowledgement.words or "renew" in acknowledgement.words
