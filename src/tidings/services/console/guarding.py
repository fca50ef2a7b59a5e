"""Turns the query of a request that sends records into the choices for their guard."""

from starlette.requests import Request

from tidings.client.loading.guard import Choices
from tidings.client.loading.key_placement import Partitioning
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.services.console.responses import choice_of, is_on

_GUESS = "No common partitioner fits the recent keys of the topic."


def choices_of(request: Request) -> Choices:
    """Read the choices. With `is_guess`, the page has found that `partitioner` does not fit."""
    partitioner = choice_of(request, "partitioner", ("", *PARTITIONER_NAMES))
    doubt = _GUESS if is_on(request, "is_guess") else None
    return Choices(
        Partitioning(partitioner, doubt) if partitioner else None,
        allows_plain_json=is_on(request, "plain_json"),
        ignores_retention=is_on(request, "ignores_retention"),
    )
