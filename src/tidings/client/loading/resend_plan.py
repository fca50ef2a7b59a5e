"""Divides the selected dead letters of a topic into steps, and counts them for a preview."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.dead_letters import Failure
from tidings.client.loading.outgoing import RESEND_RECORDS, STEP_BYTES
from tidings.client.producer import record_bytes
from tidings.topics.names import name_refusal

TOPICS_PER_STEP_MAX = 4
"""The ledger names the topics of a step, and must fit the metadata of a commit."""

REASONS_MAX = 40
REASON_CHARACTERS_MAX = 80
"""The limits of a preview. Further reasons are counted together."""


@dataclass
class Step:
    """Letters of one partition that are sent together."""

    ranges: list[range] = field(default_factory=list)
    topics: set[str] = field(default_factory=set)
    count: int = 0
    size_bytes: int = 0

    def has_room(self, topic: str) -> bool:
        """Return whether a letter for a topic may be added."""
        is_small = self.count < RESEND_RECORDS and self.size_bytes < STEP_BYTES
        return is_small and len(self.topics | {topic}) <= TOPICS_PER_STEP_MAX


class ResendPlan:
    """The steps for the letters of a topic."""

    def __init__(self) -> None:
        self.steps: dict[int, list[Step]] = defaultdict(list)
        """The steps of each partition, in order."""
        self.counts: Counter[tuple[str, str]] = Counter()
        """The number of letters, by destination and reason."""

    def add(self, letter: ConsumedRecord, failure: Failure, from_offset: int, topic: str) -> None:
        """Add a letter for a topic. There is no other letter from `from_offset` up to it."""
        steps = self.steps[letter.partition]
        if not steps or not steps[-1].has_room(topic):
            steps.append(Step())
        step = steps[-1]
        is_next = step.ranges and step.ranges[-1].stop == from_offset
        start = step.ranges.pop().start if is_next else from_offset
        step.ranges.append(range(start, letter.offset + 1))
        step.topics.add(topic)
        step.count += 1
        step.size_bytes += record_bytes(letter.fields)
        facts = failure.reason
        reason = str(facts.get("cause") or facts.get("error") or facts.get("message") or "")
        row = topic, reason.partition("\n")[0][:REASON_CHARACTERS_MAX]
        is_listed = row in self.counts or len(self.counts) < REASONS_MAX
        self.counts[row if is_listed else (topic, "(other reasons)")] += 1


def destination_of(failure: Failure, fallback: str | None) -> str | None:
    """Return the topic to which a letter goes back, or None if that is unclear.

    `fallback` applies if the headers name no topic, or several of which it is one.
    """
    topics = [topic for topic in failure.topics if not name_refusal(topic)]
    if len(topics) == 1:
        return topics[0]
    return fallback if not topics or fallback in topics else None
