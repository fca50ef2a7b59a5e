"""The account of a load whose records come from topics: what became of each source offset."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator

import msgspec

from tidings.client.loading.source_offsets import (
    IN_DOUBT,
    REFUSED,
    SENT,
    Partition,
    Run,
    Source,
    SourceOffsets,
    name_of,
)
from tidings.errors import InvalidRequest


class MissingRecords(InvalidRequest):
    """The input lacks a record that an unfinished load has not sent."""


class OtherInput(InvalidRequest):
    """A record of the input differs from the one that was sent from its offset."""


class Account:
    """Collects the outcomes of records, which must be noted in the order of the input."""

    def __init__(
        self,
        start: SourceOffsets | None = None,
        *,
        has_gaps: bool = True,
        skips_refused: bool = False,
    ) -> None:
        """Continue at `start`.

        Without `has_gaps`, no run skips an offset. With `skips_refused`, no position requires a
        refused record.
        """
        self.start = start or SourceOffsets()
        self.is_valid = True
        """False once the input has shown that offsets do not identify its records."""
        self._earlier = self.start.runs
        self._is_resumed = any(self.start)
        self._has_topics = {bool(topic) for topic, _ in (*self._earlier, *self.start.required)}
        self._has_gaps = has_gaps
        self._skipped = (REFUSED,) if skips_refused else ()
        self._runs: dict[Partition, list[Run]] = defaultdict(list)
        self._newest: dict[Partition, int] = {}
        # The required offsets that the input has not had so far.
        self._missing = dict(self.start.required)
        # The first offsets that the input has after the records with an outcome.
        self._unread: dict[Partition, int] = {}
        self._recognized_topics: set[str] = set()
        # By partition and index: how many records of an earlier run the input has had so far.
        self._seen: dict[tuple[Partition, int], int] = defaultdict(int)

    def is_new(self, source: Source | None) -> bool:
        """Read the next record of the input, and return False if it was sent earlier.

        Raises:
            MissingRecords, OtherInput, InvalidRequest: The position does not fit the input.
        """
        if source is not None:
            partition = source.topic, source.partition
            if source.offset > self._newest.get(partition, -1):
                self._newest[partition] = source.offset
                return not (self._is_resumed and self._was_sent(partition, source))
        if self._is_resumed:
            fault = "is out of order" if source else "has no partition and offset"
            raise InvalidRequest(f"the record {fault}, but --resume-at lists offsets")
        self.is_valid = False
        return True

    def _was_sent(self, partition: Partition, source: Source) -> bool:
        if bool(source.topic) not in self._has_topics:
            raise InvalidRequest("only one of the input and --resume-at names the topics")
        if partition in self._missing and source.offset >= self._missing[partition]:
            if source.offset > self._missing[partition]:
                raise MissingRecords(self._describe_missing(partition))
            del self._missing[partition]
        index = self._index(partition, source.offset)
        if index < 0 or source.offset > (run := self._earlier[partition][index]).last:
            return False
        if (checksum := run.checksum_at(source.offset)) is not None:
            if checksum != source.checksum:
                raise OtherInput("the position was printed for another record at this offset")
            self._recognized_topics.add(source.topic)
        self._seen[partition, index] += 1
        if self._seen[partition, index] > run.count:
            raise InvalidRequest(
                f"only {run.count:,} of the offsets {run.first} to {run.last} were sent, but the "
                "input has more of them. Select the records as in the run that printed --resume-at"
            )
        return True

    def check_end(self) -> None:
        """Raise MissingRecords if the input has ended without a required offset."""
        if self._missing:
            raise MissingRecords(f"{self._describe_missing(min(self._missing))}.")

    def _describe_missing(self, partition: Partition) -> str:
        source = Source(*partition, self._missing[partition])
        return f"the input lacks {source}, where the unfinished run stopped"

    def warnings(self) -> Iterator[str]:
        """Describe where the position may have left out records that were never sent."""
        for (partition, index), seen in self._seen.items():
            run = self._earlier[partition][index]
            if seen < run.count <= run.last - run.first:
                yield (
                    f"in {name_of(partition)}, offsets {run.first} to {run.last}, the input has "
                    "fewer records than were sent. If it selects other records than before, some "
                    "of them were left out without ever being sent."
                )
        for partition in dict.fromkeys(partition for partition, _ in self._seen):
            runs = self._earlier[partition]
            has_checksum = (runs[0].first_checksum, runs[-1].last_checksum) != (None, None)
            if has_checksum and partition[0] not in self._recognized_topics:
                yield (
                    f"in {name_of(partition)}, the input lacks the records by which the position "
                    "recognizes its topic. If the input is from another topic, records were left "
                    "out without ever being sent."
                )

    def note(self, source: Source | None, outcome: str) -> None:
        """Record the outcome of a new record."""
        if source is None or not self.is_valid:
            return
        partition, offset = (source.topic, source.partition), source.offset
        runs = self._runs[partition]
        if (
            runs
            and (run := runs[-1]).outcome == outcome
            and (offset == run.last + 1 or self._may_span(partition, run.last, offset))
        ):
            run.last, run.last_checksum = offset, source.checksum
            run.count += 1
        else:
            runs.append(Run(offset, offset, 1, outcome, source.checksum, source.checksum))

    def note_rest(self, sources: Iterable[Source]) -> None:
        """Read the rest of an unfinished load's input. It may start with noted records."""
        for source in sources:
            partition, offset = (source.topic, source.partition), source.offset
            if self._is_resumed and bool(source.topic) not in self._has_topics:
                return
            if self._missing.get(partition) == offset:
                del self._missing[partition]
            runs = self._runs.get(partition)
            if partition in self._unread or (runs and offset <= runs[-1].last):
                continue
            index = self._index(partition, offset)
            if index < 0 or offset > self._earlier[partition][index].last:
                self._unread[partition] = offset

    def runs(self) -> Iterator[tuple[int, Run]]:
        """Yield the runs of new records, each with the number of its partition."""
        for (_, partition), runs in self._runs.items():
            yield from ((partition, run) for run in runs)

    def new_offsets(self, *outcomes: str) -> SourceOffsets:
        """Return the new records that have one of these outcomes."""
        return SourceOffsets(
            {
                partition: chosen
                for partition, runs in self._runs.items()
                if (chosen := [run for run in runs if run.outcome in outcomes])
            }
        )

    def offsets(self, *outcomes: str, requires_missing: bool = True) -> SourceOffsets:
        """Return the earlier records, and the new ones that have one of these outcomes.

        The result requires the first of the other records in each partition.
        """
        new = self.new_offsets(*outcomes).runs
        unsent = [
            (partition, run.first)
            for partition, runs in self._runs.items()
            for run in runs
            if run.outcome not in (*outcomes, *self._skipped)
        ]
        unsent += self._unread.items()
        if requires_missing:
            unsent += self._missing.items()
        return SourceOffsets(
            {
                partition: _joined([*self._earlier.get(partition, ()), *new.get(partition, ())])
                for partition in {**self._earlier, **new}
            },
            dict(sorted(unsent, reverse=True)),  # The lowest offset of a partition wins.
        )

    def lines(self) -> Iterator[str]:
        """Describe the new records that were sent, possibly sent, or refused."""
        for outcome in (SENT, IN_DOUBT, REFUSED):
            for partition, all_runs in sorted(self._runs.items()):
                if runs := [run for run in all_runs if run.outcome == outcome]:
                    count = sum(run.count for run in runs)
                    plural = "s" if count > 1 else ""
                    spans = ", ".join(
                        f"{run.first} to {run.last}" if run.count > 1 else str(run.first)
                        for run in runs
                    )
                    place = f"{name_of(partition)}, offset{plural} {spans}"
                    yield f"P{place[1:]}: {count:,} record{plural} {outcome}"

    def _index(self, partition: Partition, offset: int) -> int:
        """Return the index of the last earlier run that starts at or before an offset, or -1."""
        return bisect_right(self._earlier.get(partition, ()), offset, key=lambda r: r.first) - 1

    def _may_span(self, partition: Partition, before: int, after: int) -> bool:
        """Return whether a run may include the gap between two offsets."""
        return self._has_gaps and (
            not self._earlier or self._index(partition, before) == self._index(partition, after)
        )


def _joined(runs: Iterable[Run]) -> list[Run]:
    """Sort disjoint runs, and join those that touch."""
    joined: list[Run] = []
    for run in sorted(runs, key=lambda run: run.first):
        if joined and joined[-1].last + 1 == run.first:
            joined[-1] = msgspec.structs.replace(
                joined[-1],
                last=run.last,
                count=joined[-1].count + run.count,
                last_checksum=run.last_checksum,
            )
        else:
            joined.append(run)
    return joined
