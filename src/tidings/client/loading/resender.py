"""Sends dead letters back in steps, and records each step in a `resend_ledger`.

Each step has its own idempotent producer, which the ledger names. So another process can repeat
the step, and brokers store none of its letters twice.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress

import msgspec

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import consume
from tidings.client.errors import BrokerRefused
from tidings.client.idempotence import Sequences, new_producer
from tidings.client.loading.dead_letters import failure_of, outgoing_of, placed, resent
from tidings.client.loading.guard import Guard
from tidings.client.loading.letters import letters_of
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Outgoing
from tidings.client.loading.resend_ledger import (
    Attempt,
    Ledger,
    Ranges,
    Route,
    includes,
    read_ledger,
    without,
)
from tidings.client.loading.resend_plan import Step, destination_of
from tidings.client.loading.source_offsets import IN_DOUBT, REFUSED, SENT
from tidings.clock import SystemClock
from tidings.errors import Conflict, Indeterminate, TidingsError
from tidings.protocol.batches.records import NO_PRODUCER

REPEAT_MS_MAX = 600_000
"""A broker may have forgotten the producer of an older step, and would store its letters again."""

_LONGEST_PRODUCER = (2**63 - 1, 2**15 - 1, 0)


class Resender:
    """Sends the letters of one topic."""

    def __init__(
        self, cluster: Cluster, topic: str, group: str, report: Callable[[str], None]
    ) -> None:
        """`report` receives a message for each letter that stays unsent."""
        self.sent_count = 0
        self.ledgers: dict[int, Ledger] = {}
        self._cluster = cluster
        self._topic = topic
        self._group = group
        self._report = report
        self._leaders: Mapping[int, int] = {}
        self._commits: dict[tuple[str, int], tuple[int, str]] = {}

    async def open(self, leaders: Mapping[int, int]) -> None:
        """Read the ledgers of these partitions."""
        self._leaders = leaders
        self._commits = await admin.commits(self._cluster, self._group, {self._topic: [*leaders]})
        for number in leaders:
            self.ledgers[number] = read_ledger(*self._commits.get((self._topic, number), (0, "")))

    def check_fit(self, number: int, steps: list[Step], attempt: Attempt) -> None:
        """Raise InvalidRequest if a partition's ledger could not record all of these steps."""
        ledger = self.ledgers[number]
        for step in steps:
            longest = msgspec.structs.replace(_of_step(attempt, step), producer=_LONGEST_PRODUCER)
            ledger._replace(step=tuple(step.ranges), attempt=longest).metadata()
            ledger = ledger.with_sent(step.ranges)

    async def send(
        self, number: int, step: Step, attempt: Attempt, guards: Mapping[str, Guard]
    ) -> None:
        """Record a step of a partition, and send it. `attempt` has the settings of all steps.

        The `guards` of the destinations check the letters again, since they are now complete.

        Raises:
            Indeterminate: The step stays in the ledger.
            TidingsError, BrokerRefused: Some letters were not sent.
        """
        ranges, attempt = tuple(step.ranges), _of_step(attempt, step)
        letters, lost = await self._load(number, ranges, attempt)
        for topic, records in letters.items():
            await guards[topic].check(records)
        self.ledgers[number].with_sent(without(ranges, lost)).metadata()
        attempt = msgspec.structs.replace(
            attempt,
            routes={topic: route_of(guards[topic]) for topic in attempt.routes},
            producer=await new_producer(self._cluster.first),
            time_ms=SystemClock().now_ms(),
            count=sum(map(len, letters.values())),
        )
        await self._commit(number, self.ledgers[number]._replace(step=ranges, attempt=attempt))
        await self._deliver(number, letters, lost, is_repeated=False)

    async def repeat(self, number: int) -> bool:
        """Complete a partition's interrupted step. Return False if it stays in doubt."""
        _, _, ranges, attempt = self.ledgers[number]
        assert attempt is not None, "the caller has checked that"
        age_ms = SystemClock().now_ms() - attempt.time_ms
        if attempt.producer == NO_PRODUCER or abs(age_ms) > REPEAT_MS_MAX:
            return False
        # Other letters than before would take the sequence numbers of those that were sent.
        letters, lost = await self._load(number, ranges, attempt)
        if sum(map(len, letters.values())) != attempt.count:
            return False
        with suppress(Indeterminate):
            await self._deliver(number, letters, lost, is_repeated=True)
        return self.ledgers[number].attempt is None

    async def settle(self, number: int, *, counts_as_sent: bool) -> None:
        """Remove a step that is in doubt from a partition's ledger."""
        ledger = self.ledgers[number]
        await self._commit(number, ledger.with_sent(ledger.step if counts_as_sent else ()))

    async def _load(
        self, number: int, ranges: Ranges, attempt: Attempt
    ) -> tuple[dict[str, list[Outgoing]], list[int]]:
        """Return a step's records by destination, and the offsets of letters that have none."""
        cluster, leaders = self._cluster, {number: self._leaders[number]}
        start = (await admin.offsets(cluster, self._topic, leaders, admin.EARLIEST))[number]
        positions, ends = {number: max(start, ranges[0].start)}, {number: ranges[-1].stop}
        found = consume(cluster, self._topic, leaders, positions, ends, committed=True)
        letters = [letter async for letter in found if includes(ranges, letter.offset)]
        by_topic: dict[str, list[Outgoing]] = defaultdict(list)
        lost = []
        for letter, whole in zip(letters, await letters_of(cluster, letters), strict=True):
            topic = destination_of(failure_of(letter.fields.headers), attempt.fallback)
            if topic not in attempt.routes:
                raise Conflict(f"{self._topic} has changed. Run the command again.")
            if whole.missing or whole.doubt:
                lost.append(letter.offset)
                continue
            count, removes = attempt.routes[topic].partitions, attempt.removes_headers
            by_topic[topic].append(
                resent(outgoing_of(whole.record), topic, count, removes_headers=removes)
            )
        return by_topic, lost

    async def _deliver(
        self,
        number: int,
        letters: Mapping[str, list[Outgoing]],
        lost: list[int],
        *,
        is_repeated: bool,
    ) -> None:
        """Send the recorded step of a partition, and commit its outcome if that is known."""
        ledger = self.ledgers[number]
        assert ledger.attempt is not None, "invariant 2 of the ledger"
        outcomes = {record.number: "" for records in letters.values() for record in records}
        failure = None
        try:
            for topic, records in letters.items():
                await self._send_to(topic, records, ledger.attempt, outcomes)
        except (TidingsError, BrokerRefused) as error:
            failure = error
        if IN_DOUBT in outcomes.values():
            raise Indeterminate(f"{failure}. Run the command again to continue.") from failure
        # What this attempt could not send may have been stored by the earlier one.
        if not is_repeated or {SENT, REFUSED}.issuperset(outcomes.values()):
            unsent = [offset for offset, outcome in outcomes.items() if outcome != SENT]
            await self._commit(number, ledger.with_sent(without(ledger.step, [*unsent, *lost])))
            self.sent_count += len(outcomes) - len(unsent)
            for offset in lost:
                self._report(
                    f"partition {number}, offset {offset} is skipped: it has no copy of its job"
                )
        if failure:
            raise failure

    async def _send_to(
        self, topic: str, records: list[Outgoing], attempt: Attempt, outcomes: dict[int, str]
    ) -> None:
        """Send records, and set their `outcomes` by offset, however that ends."""
        count, partitioner = attempt.routes[topic]
        leaders = await self._cluster.leaders(topic)
        loader = Loader(
            self._cluster,
            topic,
            leaders,
            SystemClock().now_ms,
            unit=None,
            sequences=Sequences(dict.fromkeys(leaders, attempt.producer)),
            on_refusal=self._report,
            compresses_to_fit=True,
        )
        try:
            await loader.send(placed(records, partitioner, count))
        finally:
            for _, run in loader.account.runs():
                outcomes |= dict.fromkeys(range(run.first, run.last + 1), run.outcome)

    async def _commit(self, number: int, ledger: Ledger) -> None:
        key, commit = (self._topic, number), (ledger.position, ledger.metadata())
        current = await admin.commits(self._cluster, self._group, {self._topic: [number]})
        if current.get(key) != self._commits.get(key):
            raise Conflict(
                f"Another command uses the group {self._group}. Wait until it has ended."
            )
        await admin.commit(
            self._cluster, self._group, self._topic, {number: commit[0]}, metadata=commit[1]
        )
        self._commits[key], self.ledgers[number] = commit, ledger


def route_of(guard: Guard) -> Route:
    """Return how the letters that a guard has checked are placed."""
    return Route(guard.target.partition_count, guard.partitioner)


def _of_step(attempt: Attempt, step: Step) -> Attempt:
    routes: dict[str, Route] = {topic: attempt.routes[topic] for topic in sorted(step.topics)}
    return msgspec.structs.replace(attempt, routes=routes, count=step.count)
