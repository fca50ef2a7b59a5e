"""Sends the steps of letters, so that each letter arrives once, or the account names it.

Invariants:

1. A letter is sent only under a claim. The sender has read the account beyond that claim, and found
   no entry that closes the letter, and no other claim on it that comes first.
2. A claim is removed only if the outcome of its letters is known, or if a user has decided.
3. Each step has its own idempotent producer, which its claim names. Claims of one producer do not
   exclude each other, so anybody can repeat the step, and brokers store no letter twice.
4. A repetition takes the place of the claim that it repeats, if that is still there. Every other
   sender yields to a repetition, because it may no longer see that earlier claim.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from secrets import token_hex
from typing import Literal
from zlib import crc32

import msgspec

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences, new_producer
from tidings.client.loading.dead_letters import outgoing_of, placed, resent
from tidings.client.loading.guard import Guard
from tidings.client.loading.letters import Letter, letters_of
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Outgoing
from tidings.client.loading.source_offsets import NOT_SENT, REFUSED
from tidings.client.resending.account import AccountForbidden, LetterAccount, mark_of
from tidings.client.resending.entries import (
    DISCARDED,
    EVERY_TOPIC,
    IN_DOUBT,
    SENT,
    Attempt,
    Entry,
    State,
)
from tidings.client.resending.offset_set import OffsetSet, offsets_in, spans_of
from tidings.client.resending.steps import Step
from tidings.client.resending.tally import Claim
from tidings.client.topic_search import records_at
from tidings.clock import SystemClock
from tidings.errors import Conflict, Indeterminate, TidingsError
from tidings.protocol.batches.records import NO_PRODUCER

REPEAT_MS_MAX = 600_000
"""A broker may have forgotten the producer of an older step, and would store its letters again."""

PATIENCE_MS = 2000
"""A step that is younger than this is probably running, so it is cheaper to wait than to repeat."""

POLL_S = 0.05

CLAIMS_MAX = 20
"""How often a step may lose its claim to other senders."""

CLOSED = "already sent or discarded"
SAME_JOB = "sent with another letter of the same job"
DELETED = "deleted before sending"
LEFT_OUT = "left out"

Outcomes = dict[int, str]
"""By offset: one of the above, a state of the account, `REFUSED` or `NOT_SENT`."""


@dataclass(frozen=True)
class Sending:
    """What a user has decided about the letters of one command or dialog."""

    id: str = field(default_factory=lambda: token_hex(8))
    removes_headers: bool = True
    again: bool = False
    """Whether to include the letters that other sendings have sent or discarded."""
    in_doubt: Literal["send", "skip"] | None = None
    """What to do with the letters of an interrupted step that cannot be repeated."""
    takes_newer: bool = False
    """Whether to send an original that is newer than its letter."""
    correct: Callable[[Letter, int], Awaitable[Outgoing]] | None = None
    """Returns what takes the place of a letter, in a topic with that number of partitions."""

    def obstacle(self, letter: Letter) -> str | None:
        """Return why a letter has nothing to send."""
        if self.correct is not None:
            return None
        return letter.missing or (None if self.takes_newer else letter.doubt)

    async def records(self, letters: Sequence[Letter], to: str, partitions: int) -> list[Outgoing]:
        """Return what is sent for some letters, to a topic with that number of partitions."""
        if self.correct is not None:
            return [await self.correct(letter, partitions) for letter in letters]
        resend = partial(resent, removes_headers=self.removes_headers)
        return [resend(outgoing_of(e.record), to, partitions, failure=e.failure) for e in letters]


class Sender:
    """Sends letters of one topic. Its methods raise the errors of any request."""

    def __init__(
        self,
        cluster: Cluster,
        account: LetterAccount,
        sending: Sending,
        report: Callable[[str], None],
    ) -> None:
        """`report` receives a message for each letter that is left out or refused."""
        self._cluster = cluster
        self._account = account
        self._sending = sending
        self._again = sending.id if sending.again else ""
        self._report = report

    async def send(self, step: Step, guard: Guard, outcomes: Outcomes) -> None:
        """Send the open letters of a step to the guard's topic. Set `outcomes`, however that ends.

        Raises:
            AccountForbidden: No letter was sent.
            Indeterminate: Some letters are in doubt. Sending the step again settles that.
        """
        to, letters = guard.target.name, await self._load(step, outcomes)
        for _ in range(CLAIMS_MAX):
            await self._account.refresh(self._cluster)
            await self._end_claims(letters, to)
            chosen, twins = self._choose(letters, to, outcomes)
            letters = [*chosen, *twins]
            if not chosen:
                break
            records, attempt = await self._prepare(chosen, guard)
            claim = msgspec.structs.replace(
                await self._entry(IN_DOUBT, to, chosen), attempt=attempt
            )
            if key := await self._claim(claim, chosen):
                await self._deliver_claimed(key, claim, chosen, records, outcomes)
                break
            letters.sort(key=lambda letter: letter.record.offset)
        else:
            raise Conflict("Other senders keep claiming the same letters. Try again later.")
        await self._record_twins(twins, to, outcomes)

    async def send_unrecorded(self, step: Step, guard: Guard, outcomes: Outcomes) -> None:
        """Like `send`, but neither read nor write the account."""
        letters = [
            each for each in await self._load(step, outcomes) if self._has_job(each, outcomes)
        ]
        await self._account.check_source(self._cluster)
        records, attempt = await self._prepare(letters, guard)
        await self._deliver(records, guard.target.name, attempt, outcomes)

    async def send_single(self, step: Step, guard: Guard, outcomes: Outcomes) -> str | None:
        """Send one letter, even without the right to keep the account. Then return a warning."""
        try:
            await self.send(step, guard, outcomes)
        except AccountForbidden as forbidden:
            if {*outcomes.values()} != {NOT_SENT}:
                raise
            await self.send_unrecorded(step, guard, outcomes)
            return f"The account does not know of this letter. {forbidden}."
        return None

    async def discard(self, step: Step, outcomes: Outcomes) -> None:
        """Record that the letters of a step need not be sent."""
        letters = await self._load(step, outcomes)
        await self._account.refresh(self._cluster)
        tally = self._account.tally
        chosen = [e for e in letters if not tally.is_closed(mark_of(e), e.failure.topics)]
        await self._record(DISCARDED, EVERY_TOPIC, chosen)
        outcomes |= dict.fromkeys((letter.record.offset for letter in letters), CLOSED)
        outcomes |= dict.fromkeys((letter.record.offset for letter in chosen), DISCARDED)

    async def _load(self, step: Step, outcomes: Outcomes) -> list[Letter]:
        offsets = [*offsets_in(step.spans)]
        records = await records_at(self._cluster, self._account.topic, {step.partition: offsets})
        outcomes |= dict.fromkeys(offsets, DELETED)
        outcomes |= dict.fromkeys((record.offset for record in records), NOT_SENT)
        return await letters_of(self._cluster, records)

    def _has_job(self, letter: Letter, outcomes: Outcomes) -> bool:
        partition, offset = letter.record.partition, letter.record.offset
        obstacle = self._sending.obstacle(letter)
        if letter.record.transaction and self._sending.correct is None:
            obstacle = f"its transaction is {letter.record.transaction}"
        if obstacle:
            outcomes[offset] = LEFT_OUT
            self._report(f"partition {partition}, offset {offset} is left out: {obstacle}")
        return not obstacle

    def _choose(
        self, letters: Sequence[Letter], to: str, outcomes: Outcomes
    ) -> tuple[list[Letter], list[Letter]]:
        """Return the letters to send, and those whose job another letter of this sending has."""
        tally, starts = self._account.tally, self._account.starts
        own = tally.sent_by(self._sending.id, to)
        chosen, twins, job_ids = [], [], set[int | None]()
        for letter in letters:
            mark = mark_of(letter)
            state = tally.state_of(mark, to, self._again)
            if own.has_offset(mark):
                outcomes[mark.offset] = SENT
            elif mark in own or (state is None and mark.job_id and mark.job_id in job_ids):
                twins.append(letter)
            elif state is not None:
                outcomes[mark.offset] = IN_DOUBT if state == IN_DOUBT else CLOSED
            elif mark.offset < starts[mark.partition]:
                outcomes[mark.offset] = DELETED
            elif self._has_job(letter, outcomes):
                chosen.append(letter)
                job_ids.add(mark.job_id)
        return chosen, twins

    async def _record_twins(self, twins: Sequence[Letter], to: str, outcomes: Outcomes) -> None:
        """Record these letters by their offsets, if their jobs have been sent."""
        if twins:
            await self._account.refresh(self._cluster)
            own = self._account.tally.sent_by(self._sending.id, to)
            sent = [twin for twin in twins if mark_of(twin) in own]
            await self._record(SENT, to, sent)
            outcomes |= dict.fromkeys((twin.record.offset for twin in twins), REFUSED)
            outcomes |= dict.fromkeys((twin.record.offset for twin in sent), SAME_JOB)

    async def _prepare(
        self, letters: Sequence[Letter], guard: Guard
    ) -> tuple[list[Outgoing], Attempt]:
        to, sending = guard.target.name, self._sending
        count = len(await self._cluster.leaders(to))
        records = await sending.records(letters, to, count)
        await guard.check(records)
        records = placed(records, guard.partitioner, count)
        return records, Attempt(
            await new_producer(self._cluster.first),
            SystemClock().now_ms(),
            _checksum(records),
            guard.partitioner,
            sending.removes_headers,
            sending.again,
            token_hex(8),
        )

    async def _entry(self, state: State, to: str, letters: Sequence[Letter]) -> Entry:
        return await self._account.entry_for(self._cluster, state, to, letters, self._sending.id)

    async def _record(self, state: State, to: str, letters: Sequence[Letter]) -> None:
        if letters:
            entry = await self._entry(state, to, letters)
            await self._account.write(self._cluster, {self._account.new_key(): entry})

    async def _claim(self, claim: Entry, letters: Sequence[Letter]) -> str | None:
        """Write a claim, and return its key if it holds all of its letters (invariant 1)."""
        account, key = self._account, self._account.new_key()
        await account.write(self._cluster, {key: claim})
        await account.refresh(self._cluster)
        is_retained = claim.spans[0][0] >= account.starts[claim.partition]
        if is_retained and account.tally.holds(key, map(mark_of, letters)):
            return key
        await account.write(self._cluster, {key: None})
        return None

    async def _deliver_claimed(
        self,
        key: str,
        claim: Entry,
        letters: Sequence[Letter],
        records: Sequence[Outgoing],
        outcomes: Outcomes,
    ) -> None:
        """Send the records of a claim, and replace the claim by its outcome if that is known."""
        assert claim.attempt is not None, "invariant 3"
        account, failure = self._account, None
        own: Outcomes = dict.fromkeys((record.number for record in records), NOT_SENT)
        try:
            await self._deliver(records, claim.to, claim.attempt, own)
        except (TidingsError, BrokerRefused) as error:
            failure = error
        outcomes |= own
        # Invariant 2. What a repetition could not send, the earlier attempt may have stored.
        if IN_DOUBT not in own.values() and not (claim.is_repetition and failure):
            # The outcome goes first, since a write may store only its first records. It has a key
            # of its own, since a repetition removes the keys of other senders' claims.
            changes: dict[str, Entry | None] = {}
            if sent := [letter for letter in letters if own[letter.record.offset] == SENT]:
                entry = await account.entry_for(self._cluster, SENT, claim.to, sent, claim.sending)
                changes[account.new_key()] = entry
            ended = account.tally.claims_of_step(key) if claim.is_repetition else [key]
            await account.write(self._cluster, changes | dict.fromkeys(ended))
        if failure:
            raise failure

    async def _deliver(
        self, records: Sequence[Outgoing], to: str, attempt: Attempt, outcomes: Outcomes
    ) -> None:
        leaders = await self._cluster.leaders(to)
        loader = Loader(
            self._cluster,
            to,
            leaders,
            SystemClock().now_ms,
            unit=None,
            sequences=Sequences(dict.fromkeys(leaders, attempt.producer)),
            on_refusal=self._report,
            compresses_to_fit=True,
        )
        try:
            await loader.send(records)
        finally:
            for _, run in loader.account.runs():
                outcomes |= dict.fromkeys(range(run.first, run.last + 1), run.outcome)

    # The claims of other senders ------------------------------------------------------------------

    def _doubts(self, letters: Sequence[Letter], to: str) -> list[Letter]:
        tally = self._account.tally
        return [e for e in letters if tally.state_of(mark_of(e), to, self._again) == IN_DOUBT]

    def _claims_on(self, letters: Sequence[Letter], to: str) -> list[Claim]:
        marks, tally = map(mark_of, self._doubts(letters, to)), self._account.tally
        return [*{c.key: c for mark in marks for c in tally.claims_on(mark, to)}.values()]

    async def _end_claims(self, letters: Sequence[Letter], to: str) -> None:
        """Wait for the steps that hold some of these letters, repeat them, or follow the user."""
        account, tried = self._account, set[Attempt | None]([None])
        while claims := [c for c in self._claims_on(letters, to) if c.entry.attempt not in tried]:
            claim = claims[0].entry
            assert claim.attempt is not None, "None counts as tried"
            # The claim's sender may have another clock.
            age_ms = abs(SystemClock().now_ms() - claim.attempt.time_ms)
            if age_ms < PATIENCE_MS:
                await asyncio.sleep(POLL_S)
            else:
                tried.add(claim.attempt)
                if claim.attempt.producer != NO_PRODUCER and age_ms <= REPEAT_MS_MAX:
                    await self._repeat(claim, claim.attempt)
            await account.refresh(self._cluster)
        if self._sending.in_doubt and (doubts := self._doubts(letters, to)):
            changes: dict[str, Entry | None]
            if self._sending.in_doubt == "skip":
                changes = {
                    account.new_key(): await account.entry_for(self._cluster, SENT, to, doubts)
                }
            else:
                changes = {c.key: _without(c.entry, doubts) for c in self._claims_on(doubts, to)}
            await account.write(self._cluster, changes)
            await account.refresh(self._cluster)

    async def _repeat(self, claim: Entry, attempt: Attempt) -> None:
        """Complete an interrupted step if its records are still the same."""
        letters = await self._load(Step(claim.partition, claim.spans), {})
        count = len(await self._cluster.leaders(claim.to))
        # The account has no correction, so only the sending that has made one can repeat it.
        correct = self._sending.correct if claim.sending == self._sending.id else None
        sending = Sending(removes_headers=attempt.removes_headers, correct=correct)
        records = placed(
            await sending.records(letters, claim.to, count), attempt.partitioner, count
        )
        claim = msgspec.structs.replace(claim, is_repetition=True)
        if _checksum(records) == attempt.checksum and (key := await self._claim(claim, letters)):
            with suppress(Indeterminate):
                await self._deliver_claimed(key, claim, letters, records, {})


def _checksum(records: Sequence[Outgoing]) -> int:
    contents = [
        (each.number, each.partition, each.key, each.value, [data for _, data in each.headers])
        for each in records
    ]
    return crc32(msgspec.msgpack.encode(contents))


def _without(claim: Entry, letters: Sequence[Letter]) -> Entry | None:
    """Return what remains of a claim without some letters. Its step can no longer be repeated."""
    offsets, job_ids = OffsetSet(claim.spans), {letter.job_id for letter in letters}
    marks = map(mark_of, letters)
    offsets.remove(spans_of(mark.offset for mark in marks if mark.partition == claim.partition))
    if not (spans := offsets.spans()):
        return None
    return msgspec.structs.replace(
        claim,
        spans=spans,
        job_ids=[job_id for job_id in claim.job_ids if job_id not in job_ids],
        last_time_ms=claim.last_time_ms if spans[-1][1] == claim.spans[-1][1] else None,
        attempt=None,
    )
