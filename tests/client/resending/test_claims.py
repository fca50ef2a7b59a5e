"""Whatever the order of senders, kills and compaction, no two producers store the same letter."""

from collections import defaultdict
from random import Random

import msgspec

from tidings.client.resending.entries import IN_DOUBT, SENT, Attempt, Entry, Mark, Source
from tidings.client.resending.offset_set import offsets_in, spans_of
from tidings.client.resending.tally import Tally

LETTERS = range(3)


def new_claim(producer_id, offsets):
    return Entry(
        state=IN_DOUBT,
        to="jobs",
        source=Source("", ""),
        partition=0,
        spans=spans_of(offsets),
        last_time_ms=None,
        attempt=Attempt((producer_id, 0, 0), 0, 0, "", True, False, ""),
    )


class Model:
    """Senders that yield between two requests, on a log that may be compacted at any time."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.log = []
        self.producers = defaultdict(set)
        self.repetitions = 0

    def tally(self):
        tally = Tally()
        for key, entry in self.log:
            tally.apply(key, entry)
        return tally

    def compact(self):
        end = self.rng.randint(0, len(self.log))
        newest = {key: index for index, (key, _) in enumerate(self.log[:end])}
        self.log = [each for n, each in enumerate(self.log) if n >= newest.get(each[0], n)]

    def sender(self, number):
        key, claims = str(number), [*self.tally().claims.values()]
        if claims and self.rng.random() < 0.5:
            claim = msgspec.structs.replace(self.rng.choice(claims).entry, is_repetition=True)
        else:
            claim = new_claim(number, self.rng.sample(LETTERS, self.rng.randint(1, 2)))
        offsets = [*offsets_in(claim.spans)]
        yield
        self.log.append((key, claim))
        yield
        tally = self.tally()
        yield
        if not tally.holds(key, (Mark(0, offset) for offset in offsets)):
            self.log.append((key, None))
            return
        self.repetitions += claim.is_repetition
        # A first attempt may fail for some letters, and then releases them.
        count = len(offsets) if claim.is_repetition else self.rng.randint(0, len(offsets))
        for offset in offsets[:count]:
            self.producers[offset].add(claim.attempt.producer)
        yield
        outcome = msgspec.structs.replace(claim, state=SENT, spans=spans_of(offsets[:count]))
        self.log += [(f"outcome {key}", outcome)] * bool(count)
        for ended in tally.claims_of_step(key) if claim.is_repetition else [key]:
            yield
            self.log.append((ended, None))

    def run(self):
        senders = [self.sender(number) for number in range(6)]
        while senders:
            sender = self.rng.choice(senders[:3])
            if next(sender, "ended") or self.rng.random() < 0.05:
                senders.remove(sender)
            if self.rng.random() < 0.3:
                self.compact()


def test_letter_is_stored_by_one_producer_and_never_looks_open_afterwards():
    repetitions = 0
    for seed in range(3000):
        model = Model(seed)
        model.run()
        tally = model.tally()
        for offset, producers in model.producers.items():
            assert len(producers) == 1, seed
            assert tally.state_of(Mark(0, offset), "jobs"), seed
        repetitions += model.repetitions
    assert repetitions > 100


def test_letters_that_stay_in_doubt_stop_even_an_earlier_claim():
    claim, tally = new_claim(1, [0]), Tally()
    tally.apply("claim", claim)
    assert tally.holds("claim", [Mark(0, 0)])
    tally.apply("rest of an older claim", msgspec.structs.replace(claim, attempt=None))
    assert not tally.holds("claim", [Mark(0, 0)])
