"""The one way in which the console deletes records, moves offsets, or takes rights away.

1. The page sends a change. A planner validates it, and finds out what it would do now.
2. If that destroys something, the response is a question with its `Terms`, and nothing happens.
3. The page sends the change again with those terms. The planner runs again, and the change is
   made only if the facts are still the same.
4. The response says what has happened, also after a failure.

The server keeps nothing in between, so any console can take the confirmation.
"""

from collections.abc import Awaitable, Callable
from http import HTTPStatus

import msgspec
from starlette.responses import Response

from tidings.client.changes.plan import PartlyDone, Plan, Terms
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.errors import TidingsError
from tidings.services.console.responses import JsonResponse, failure, is_unknown

LINES_MAX = 50
"""The maximum number of lines that a question lists. It counts the others."""


class Change(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """The fields that the body of each change has."""

    is_try: bool = False
    """Only describe the change."""
    confirmed: Terms | None = None


type Planner[ChangeT: Change] = Callable[[Cluster, str, ChangeT], Awaitable[Plan]]
"""Plans a change of the topic or group with a name."""


async def carry_out(change: Change, plan: Plan) -> Response:
    """Return the question for a plan, or follow the plan if it needs no more confirmation."""
    terms = plan.terms(msgspec.structs.replace(change, is_try=False, confirmed=None))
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
    try:
        return JsonResponse({"done": " ".join(await plan.follow())})
    except (BrokerRefused, TidingsError) as error:
        cause = error.cause if isinstance(error, PartlyDone) else error
        status, _ = failure(cause)
        body = {
            "error": str(error),
            "is_partial": cause is not error,
            "is_unknown": is_unknown(cause),
        }
        return JsonResponse(body, status)
