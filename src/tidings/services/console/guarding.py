"""Turns the query of a request that sends records into the choices for their guard."""

from starlette.requests import Request

from tidings.client.loading.guard import Choices
from tidings.client.loading.key_placement import Partitioning
from tidings.protocol.batches.partitioning import PARTITIONER_NAMES
from tidings.services.console.responses import choice_of, is_on

_GUESS = "No common partitioner fits the recent keys of the topic."


def choices_of(request: Request) -> Choices:
    """Read `partitioner`, and `is_guess` if the page has found that it does not fit the topic."""
    partitioner = choice_of(request, "partitioner", ("", *PARTITIONER_NAMES))
    doubt = _GUESS if is_on(request, "is_guess") else None
    return Choices(Partitioning(partitioner, doubt) if partitioner else None)
