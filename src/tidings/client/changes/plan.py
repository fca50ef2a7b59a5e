"""What a change would do now, and the terms on which a user confirms it."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256

import msgspec

from tidings.client.errors import BrokerRefused
from tidings.client.topics import PartitionKey
from tidings.errors import TidingsError

type Offsets = Mapping[PartitionKey, int]


class Terms(msgspec.Struct, forbid_unknown_fields=True):
    """What a user has confirmed."""

    digest: str
    offsets: dict[str, dict[int, int]]


def confirmed_offsets(terms: Terms | None) -> Offsets:
    """Return the offsets of a confirmed plan, which a planner must prefer to newer ones."""
    by_topic = terms.offsets if terms else {}
    return {(topic, n): offset for topic in by_topic for n, offset in by_topic[topic].items()}


class PartlyDone(TidingsError):
    """A step of a plan failed after earlier steps had taken effect."""

    definite = False

    def __init__(self, done: Sequence[str], cause: BrokerRefused | TidingsError) -> None:
        super().__init__(f"{' '.join(done)} The next step failed: {cause}")
        self.cause = cause


@dataclass(frozen=True)
class Plan:
    """What a change would do now."""

    words: Sequence[str]
    """Sentences for the user."""
    act: Callable[[], AsyncIterator[str]]
    """Makes the change, and yields a sentence after each step."""
    facts: object = None
    """The ids and values that must stay the same. Appending records must not change them."""
    destroys: bool = True
    """Whether the change needs a confirmation."""
    lines: Sequence[str] = ()
    """The partitions, topics or rules that the change affects."""
    offsets: Offsets = field(default_factory=dict)
    """The offsets that `act` uses."""
    if_changed: str = "Nothing was changed, because the state is not the one that you confirmed."

    def terms(self, request: object = None) -> Terms:
        """Return the terms of this plan. They differ for another `request`, such as a form's."""
        offsets: dict[str, dict[int, int]] = {}
        for (topic, number), offset in self.offsets.items():
            offsets.setdefault(topic, {})[number] = offset
        facts = msgspec.json.encode([request, self.facts, sorted(self.offsets.items())])
        return Terms(sha256(facts).hexdigest(), offsets)

    async def follow(self) -> list[str]:
        """Make the change, and return the sentences that say what has happened.

        Raises:
            BrokerRefused, TidingsError: The first step failed.
            PartlyDone: A later step failed.
        """
        done: list[str] = []
        try:
            async for sentence in self.act():
                done.append(sentence)  # noqa: PERF401 -- a failure must leave the earlier sentences
        except (BrokerRefused, TidingsError) as error:
            if done:
                raise PartlyDone(done, error) from error
            raise
        return done


def nothing_to_do(words: str) -> Plan:
    """Return a plan without an effect."""

    async def act() -> AsyncIterator[str]:
        yield words

    return Plan([words], act, destroys=False)
