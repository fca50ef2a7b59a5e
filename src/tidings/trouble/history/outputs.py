"""The names of outputs in a history. Those of tables and requests are invalid for topics."""

import re
from enum import Enum

from tidings.trouble.history.events import Event, What

TABLE_PREFIX = "table "

DATABASES = "the database"
"""The name of the listing that reads all tables."""

SENT_REQUESTS = "the requests"
FAILED_REQUESTS = "the failed requests"
"""The listings of the HTTP requests that are an application's input, with the same offsets."""

NO_EFFECT = ", and has changed nothing"
"""Ends the `words` of a failed request that was not sent, or only reads."""

_REQUESTS = re.compile(r"[A-Z]+ .* to \w+")


class Medium(Enum):
    """Where an output is."""

    TOPIC = "topic"
    TABLE = "table"
    REQUESTS = "requests"
    LISTING = "listing"
    """A sink that a user's command or function lists."""

    @property
    def is_stream(self) -> bool:
        """Whether an update is appended, instead of replacing the earlier value."""
        return self in (Medium.TOPIC, Medium.REQUESTS)


def medium_of(name: str) -> Medium:
    """Return the medium of an output."""
    if name.startswith(TABLE_PREFIX):
        return Medium.TABLE
    if _REQUESTS.fullmatch(name):
        return Medium.REQUESTS
    return Medium.LISTING if " " in name or "(" in name else Medium.TOPIC


def output_of(event: Event) -> str:
    """Return the name of the output that an event concerns."""
    return route_of(event) if event.what is What.REQUESTED else event.topic


def route_of(request: Event) -> str:
    """Return the output to which a request belongs, such as `PUT /orders/* to API_URL`."""
    method, _, target = str(request.records[0].key).partition(" ")
    segments = target.partition("?")[0].split("/")
    path = "/".join("*" if any(map(str.isdigit, segment)) else segment for segment in segments)
    return f"{method} {path} to {request.topic}"
