"""The one way in which the console deletes records, moves offsets, or takes rights away.

1. The page sends a change. A planner validates it, and finds out what it would do now.
2. If that destroys something, the response is a question with its `Terms`, and nothing happens.
3. The page sends the change again with those terms. The planner runs again, and the change is
   made only if the facts are still the same.
4. The response says what has happened, also after a failure.

The server keeps nothing in between, so any console can take the confirmation.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from hashlib import sha256
from http import HTTPStatus
from typing import NamedTuple

import msgspec
from starlette.responses import Response

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.topics import PartitionKey
from tidings.errors import TidingsError
from tidings.services.console.responses import JsonResponse, failure, is_unknown

LINES_MAX = 50
"""The maximum number of lines that a question lists. It counts the others."""


class Terms(msgspec.Struct, forbid_unknown_fields=True):
    """What a user has confirmed."""

    digest: str
    offsets: dict[str, dict[int, int]]


class Change(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """The fields that the body of each change has."""

    is_try: bool = False
    """Only describe the change."""
    confirmed: Terms | None = None

    def confirmed_offsets(self) -> dict[PartitionKey, int]:
        """Return the offsets of the confirmed plan, which a planner must prefer to newer ones."""
        by_topic = self.confirmed.offsets if self.confirmed else {}
        return {(topic, n): offset for topic in by_topic for n, offset in by_topic[topic].items()}


class Plan(NamedTuple):
    """What a change would do now."""

    words: Sequence[str]
    """Sentences for the user."""
    act: Callable[[], AsyncIterator[str]]
    """Makes the change, and yields a sentence after each step."""
    facts: object = None
    """The ids and values that must stay the same. Appending records must not change them."""
    destroys: bool = True
    lines: Sequence[str] = ()
    """The partitions, topics or rules that the change affects."""
    offsets: Mapping[PartitionKey, int] = {}
    """The offsets that `act` uses."""
    if_changed: str = "Nothing was changed, because the state is not the one that you confirmed."


type Planner[ChangeT: Change] = Callable[[Cluster, str, ChangeT], Awaitable[Plan]]
"""Plans a change of the topic or group with a name."""


def nothing_to_do(words: str) -> Plan:
    """Return a plan without an effect."""

    async def act() -> AsyncIterator[str]:
        yield words

    return Plan([words], act, destroys=False)


async def carry_out(change: Change, plan: Plan) -> Response:
    """Return the question for a plan, or follow the plan if it needs no more confirmation."""
    offsets: dict[str, dict[int, int]] = {}
    for (topic, number), offset in plan.offsets.items():
        offsets.setdefault(topic, {})[number] = offset
    inputs = msgspec.structs.replace(change, is_try=False, confirmed=None)
    facts = msgspec.json.encode([inputs, plan.facts, sorted(plan.offsets.items())])
    terms = Terms(sha256(facts).hexdigest(), offsets)
    if not change.is_try and (change.confirmed == terms or not (plan.destroys or change.confirmed)):
        return await _acted(plan)
    lines = [*plan.lines[:LINES_MAX]]
    if len(plan.lines) > LINES_MAX:
        lines.append(f"and {len(plan.lines) - LINES_MAX:,} more")
    question = {"words": plan.words, "lines": lines, "destroys": plan.destroys, "terms": terms}
    if change.confirmed is None:
        return JsonResponse({"question": question}, HTTPStatus.ACCEPTED)
    return JsonResponse({"question": question, "error": plan.if_changed}, HTTPStatus.CONFLICT)


async def _acted(plan: Plan) -> Response:
    done: list[str] = []
    try:
        async for sentence in plan.act():
            done.append(sentence)  # noqa: PERF401 -- a failure must leave the earlier sentences
    except (BrokerRefused, TidingsError) as error:
        status, text = failure(error)
        text = f"{' '.join(done)} The next step failed: {text}" if done else text
        body = {"error": text, "is_partial": bool(done), "is_unknown": is_unknown(error)}
        return JsonResponse(body, status)
    return JsonResponse({"done": " ".join(done)})
