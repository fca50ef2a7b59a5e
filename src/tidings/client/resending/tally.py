"""Adds up the entries of one topic's letters.

Compaction removes a claim that has ended, and its outcome may follow later claims. So only the
order among claims counts.
A letter that was sent stays sent, and one that was discarded stays discarded until it is sent.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from tidings.client.resending.entries import (
    DISCARDED,
    EVERY_TOPIC,
    IN_DOUBT,
    SENT,
    Entry,
    Mark,
    State,
)
from tidings.client.resending.offset_set import OffsetSet, Span


class LetterSet:
    """Some letters, and all others of the same jobs."""

    def __init__(self) -> None:
        self.offsets: dict[int, OffsetSet] = defaultdict(OffsetSet)
        self._job_ids: set[int] = set()

    def add(self, entry: Entry) -> None:
        """Add the letters of an entry."""
        self.offsets[entry.partition].add(entry.spans)
        self._job_ids.update(entry.job_ids)

    def has_offset(self, mark: Mark) -> bool:
        """Return whether this very letter was added."""
        return mark.offset in self.offsets.get(mark.partition, ())

    def __contains__(self, mark: Mark) -> bool:
        return mark.job_id in self._job_ids or self.has_offset(mark)


class Claim(NamedTuple):
    """Letters that somebody is sending, or whose sending was interrupted."""

    key: str
    entry: Entry
    letters: LetterSet


class Total(NamedTuple):
    """The letters in one state, by partition."""

    state: State
    to: str
    spans: dict[int, list[Span]]


_NONE = LetterSet()


class Tally:
    """The state of each letter."""

    def __init__(self) -> None:
        self.claims: dict[str, Claim] = {}
        """By key, in the order of the account."""
        self.destinations: dict[str, None] = {}
        self._settled: dict[tuple[State, str], LetterSet] = defaultdict(LetterSet)
        self._by_sending: dict[str, LetterSet] = defaultdict(LetterSet)
        self._returned: dict[int, OffsetSet] = defaultdict(OffsetSet)

    def apply(self, key: str, entry: Entry | None) -> None:
        """Add the next record of the account. None removes a claim."""
        self.claims.pop(key, None)
        if entry is None:
            return
        self.destinations[entry.to] = None
        if entry.state == IN_DOUBT:
            self.claims[key] = Claim(key, entry, LetterSet())
            self.claims[key].letters.add(entry)
            return
        self._settled[entry.state, entry.to].add(entry)
        if entry.is_origin:
            self._returned[entry.partition].add(entry.spans)
        if entry.sending:
            self._by_sending[f"{entry.to}/{entry.sending}"].add(entry)

    def sent_by(self, sending: str, to: str) -> LetterSet:
        """Return the letters that one command or dialog has sent."""
        return self._by_sending.get(f"{to}/{sending}", _NONE)

    def claims_on(self, mark: Mark, to: str) -> list[Claim]:
        """Return the claims that include a letter."""
        claims = self.claims.values()
        return [c for c in claims if c.entry.to in (to, EVERY_TOPIC) and mark in c.letters]

    def state_of(
        self, mark: Mark, to: str, again: str = "", ignored: Collection[str] = ()
    ) -> State | None:
        """Return why a letter must not go to a topic, or None if it is open.

        `again` is the id of a sending that includes the letters that others have sent or discarded.
        `ignored` are the keys of claims.
        """
        claims = [claim for claim in self.claims_on(mark, to) if claim.key not in ignored]
        if again and mark in self.sent_by(again, to):
            return SENT
        if again and any(claim.entry.sending == again for claim in claims):
            return IN_DOUBT
        for state, letters in self._closing([to]):
            if mark in letters:
                return None if again else state
        return IN_DOUBT if claims else None

    def is_closed(self, mark: Mark, origins: Collection[str]) -> bool:
        """Return whether a letter was discarded, or sent to one of its possible origins.

        Any topic can be the origin of a letter that names none.
        """
        return any(mark in letters for _, letters in self._closing(origins or self.destinations))

    def claims_of_step(self, key: str) -> list[str]:
        """Return the keys of all claims with the same attempt as this one, in their order."""
        attempt = self.claims[key].entry.attempt if key in self.claims else None
        return [c.key for c in self.claims.values() if attempt and c.entry.attempt == attempt]

    def holds(self, key: str, marks: Iterable[Mark]) -> bool:
        """Return whether a claim allows its sender to send all of these letters."""
        if not (own := self.claims_of_step(key)):
            return False
        entry, order = self.claims[key].entry, [*self.claims]
        first = next((each for each in own if not self.claims[each].entry.is_repetition), key)
        later = (self.claims[each] for each in order[order.index(first) :])
        ignored = {*own, *(c.key for c in later if c.entry.attempt and not c.entry.is_repetition)}
        again = entry.sending if entry.attempt and entry.attempt.is_again else ""
        return not any(self.state_of(mark, entry.to, again, ignored) for mark in marks)

    def closed(self, partition: int, destinations: Iterable[str]) -> OffsetSet:
        """Return the offsets that were discarded, or sent to any of these topics."""
        offsets = OffsetSet()
        for _, letters in self._closing(destinations):
            if partition in letters.offsets:
                offsets.add(letters.offsets[partition].spans())
        return offsets

    def done(self, partition: int, destinations: Iterable[str] = ()) -> OffsetSet:
        """Like `closed`, but add the letters that are known to have gone back to their origins."""
        offsets = self.closed(partition, destinations)
        offsets.add(self._returned[partition].spans())
        return offsets

    def totals(self, starts: Mapping[int, int]) -> list[Total]:
        """Return the letters from these offsets on, by state and destination."""
        found = {name: letters.offsets for name, letters in self._settled.items()}
        for claim in self.claims.values():
            entry = claim.entry
            doubts = OffsetSet(entry.spans)
            doubts.remove(self.closed(entry.partition, self._rivals(entry.to)).spans())
            by_partition = found.setdefault((IN_DOUBT, entry.to), defaultdict(OffsetSet))
            by_partition[entry.partition].add(doubts.spans())
        totals = []
        for (state, to), offsets in found.items():
            spans = {n: each.spans(starts.get(n, 0)) for n, each in sorted(offsets.items())}
            if any(spans.values()):
                totals.append(Total(state, to, {n: each for n, each in spans.items() if each}))
        return totals

    def marks_of(self, mark: Mark) -> list[tuple[State, str]]:
        """Return each state of a letter with its destination."""
        marks = [name for name, letters in self._settled.items() if mark in letters]
        for claim in self.claims.values():
            to = claim.entry.to
            states = {self.state_of(mark, each) for each in self._rivals(to)}
            if mark in claim.letters and states == {IN_DOUBT}:
                marks.append((IN_DOUBT, to))
        return [*dict.fromkeys(marks)]

    def _rivals(self, to: str) -> Iterable[str]:
        """Return the destinations whose letters settle a claim for this one."""
        return self.destinations if to == EVERY_TOPIC else [to]

    def _closing(self, destinations: Iterable[str]) -> Iterator[tuple[State, LetterSet]]:
        for to in (*destinations, EVERY_TOPIC):
            yield SENT, self._settled.get((SENT, to), _NONE)
        yield DISCARDED, self._settled.get((DISCARDED, EVERY_TOPIC), _NONE)
