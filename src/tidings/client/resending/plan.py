"""Sorts the selected letters of a topic by their origins, and counts them for a preview."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.loading.guard import Choices, Guard, Voice
from tidings.client.loading.letters import Letter
from tidings.client.loading.target import Target
from tidings.client.resending.account import mark_of
from tidings.client.resending.entries import EVERY_TOPIC, IN_DOUBT
from tidings.client.resending.sender import Sending
from tidings.client.resending.steps import OpenStep, Step, destination_of
from tidings.client.resending.tally import Tally

REASONS_MAX = 40
REASON_CHARACTERS_MAX = 80
"""The limits of a preview. Further reasons are counted together."""


class ResendPlan:
    """The steps for the letters that are open or in doubt."""

    def __init__(
        self,
        cluster: Cluster,
        tally: Tally,
        sending: Sending,
        fallback: str | None,
        choices: Choices,
        voice: Voice,
        leave_out: Callable[[str], None],
    ) -> None:
        """`leave_out` gets a message for each letter that cannot be sent. See `destination_of`."""
        self.counts: Counter[tuple[str, str]] = Counter()
        """The number of letters, by destination and reason."""
        self.size = self.doubt_count = 0
        self.guards: dict[str, Guard] = {}
        """By destination."""
        self._cluster = cluster
        self._tally = tally
        self._sending = sending
        self._fallback = fallback
        self._choices = choices
        self._voice = voice
        self._leave_out = leave_out
        self._topics: dict[str, int] | None = None
        self._steps: dict[tuple[int, str], list[OpenStep]] = defaultdict(list)

    def steps(self) -> Iterator[tuple[str, Step]]:
        """Yield each step with its destination. The letters of a partition keep their order."""
        for (_, to), steps in self._steps.items():
            for step in steps:
                yield to, step.step()

    async def add(self, letter: Letter) -> None:
        """Add a letter to send, unless the account has closed it or it cannot be sent.

        Raises:
            InvalidRequest: The guard of its destination objects.
        """
        to, sending = destination_of(letter.failure, self._fallback), self._sending
        again = sending.id if sending.again else ""
        mark, origins = mark_of(letter), [to] if to else letter.failure.topics
        if not again and self._tally.is_closed(mark, origins):
            return
        state = self._tally.state_of(mark, to or EVERY_TOPIC, again)
        if self._topics is None:
            self._topics = await admin.topics(self._cluster)
        if to is None:
            names = " or ".join(origins) or "unknown"
            self._refuse(letter, f"its origin is {names}. Name its topic with --to.")
        elif to not in self._topics:
            self._refuse(letter, f"the topic {to} does not exist.")
        elif state is None and (obstacle := sending.obstacle(letter)):
            remedy = "" if letter.missing else ". To send it, add --newer-originals"
            self._refuse(letter, f"{obstacle}{remedy}.")
        else:
            guard = await self._guard(to)
            await guard.check(await sending.records([letter], to, guard.target.partition_count))
            self.doubt_count += state == IN_DOUBT
            self._enter(letter, to, to)

    async def discard(self, letter: Letter) -> None:
        """Add a letter to discard, unless the account has closed it."""
        if not self._tally.is_closed(mark_of(letter), letter.failure.topics):
            self._enter(letter, EVERY_TOPIC, " or ".join(letter.failure.topics) or "unknown")

    async def _guard(self, to: str) -> Guard:
        if to not in self.guards:
            target = Target(self._cluster, to, await self._cluster.leaders(to))
            self.guards[to] = Guard(target, self._choices, voice=self._voice)
        return self.guards[to]

    def _refuse(self, letter: Letter, reason: str) -> None:
        record = letter.record
        self._leave_out(
            f"partition {record.partition}, offset {record.offset} is left out: {reason}"
        )

    def _enter(self, letter: Letter, to: str, origin: str) -> None:
        steps = self._steps[letter.record.partition, to]
        if not steps or steps[-1].is_full:
            steps.append(OpenStep(letter.record.partition))
        steps[-1].add(letter)
        self.size += 1
        facts = letter.failure.reason
        reason = str(facts.get("cause") or facts.get("error") or facts.get("message") or "")
        row = origin, reason.partition("\n")[0][:REASON_CHARACTERS_MAX]
        is_listed = row in self.counts or len(self.counts) < REASONS_MAX
        self.counts[row if is_listed else (origin, "(other reasons)")] += 1
