"""Determines which records the application's group has moved past, and so will never get again."""

from collections import defaultdict
from collections.abc import Sequence

from tidings.testing.trouble.history.events import Event, What
from tidings.testing.trouble.promises.commits import commits_of
from tidings.testing.trouble.promises.promise import Promise
from tidings.testing.trouble.promises.records import LoggedRecord, Topics


class GroupPositions:
    """The final positions of the groups that read a promise's source."""

    def __init__(self, promise: Promise, events: Sequence[Event], topics: Topics) -> None:
        self._offsets: dict[str, dict[int, int]] = defaultdict(dict)
        # The records that share groups have accepted or rejected: group, partition and offset.
        self._settled: set[tuple[str, int, int]] = set()
        groups: dict[str, None] = {}
        for event in events:
            if event.topic != promise.source:
                continue
            if event.what is What.POSITION:
                self._offsets[event.group][event.partition] = event.first
            elif event.what is What.ACKNOWLEDGED and not _is_redelivered(event):
                groups[event.group] = None
                offsets = range(event.first, event.last + 1)
                self._settled.update((event.group, event.partition, offset) for offset in offsets)
        for group, partitions in commits_of(events, topics, promise.source).items():
            for partition, commits in partitions.items():
                self._offsets[group][partition] = commits[-1].offset
        self._groups = [promise.group] if promise.group else [*groups, *self._offsets]

    @property
    def has_groups(self) -> bool:
        """Whether the promise names a group, or any group has a position."""
        return bool(self._groups)

    def has_passed(self, record: LoggedRecord) -> bool:
        """Whether the promise's group (or every group, if it names none) is past a record."""
        return self.has_groups and all(
            self._offsets[group].get(record.partition, 0) > record.offset
            or (group, record.partition, record.offset) in self._settled
            for group in self._groups
        )


def _is_redelivered(acknowledgement: Event) -> bool:
    return "release" in acknowledgement.words or "renew" in acknowledgement.words
