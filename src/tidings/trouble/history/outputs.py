"""The names and events of tables and HTTP requests in a history. No topic can have those names."""

import re
from collections.abc import Iterable
from enum import Enum

from tidings.trouble.history.events import Event, What, content_of

TABLE_PREFIX = "table "

EXPIRING_SUFFIX = "+ttl"
"""Ends the name of a table of Redis keys that have an expiry."""

SHORT_LIFE_MS = 10_000
"""A Redis key that lives no longer than this is no output: it may be gone before a run ends."""

CHANNELS = ".channels"
"""Follows the variable of a Redis database, to name the messages that were published there."""

DATABASES = "the database"
"""The name of the listing that reads all tables."""

NO_EFFECT = ", and has changed nothing"
"""Ends the `words` of a failed input that was not sent, or only reads."""

_REQUESTS = re.compile(r"[A-Z]+ .* to \w+")

READING_METHODS = ("GET", "HEAD", "OPTIONS", "TRACE", "CONNECT")

_ACCEPTED = range(200, 300)


class Medium(Enum):
    """Where an output is."""

    TOPIC = "topic"
    TABLE = "table"
    REQUESTS = "requests"
    LISTING = "listing"
    """A sink that a user's command or function lists."""

    @property
    def is_stream(self) -> bool:
        """Whether an update is appended as a new record, instead of replacing the earlier value."""
        return self in (Medium.TOPIC, Medium.REQUESTS)


def medium_of(name: str) -> Medium:
    """Return the medium of an output."""
    if name.startswith(TABLE_PREFIX):
        return Medium.TABLE
    if _REQUESTS.fullmatch(name):
        return Medium.REQUESTS
    return Medium.LISTING if " " in name or "(" in name else Medium.TOPIC


def is_expiring(name: str) -> bool:
    """Whether an output is a table whose rows expire, as those of a cache do."""
    return name.startswith(TABLE_PREFIX) and name.endswith(EXPIRING_SUFFIX)


def output_of(event: Event) -> str:
    """Return the name of the output that an event concerns."""
    return route_of(event) if event.what is What.REQUESTED else event.topic


def route_of(request: Event) -> str:
    """Return the output to which a request belongs, such as `PUT /orders/* to API_URL`."""
    method, _, target = str(request.records[0].key).partition(" ")
    segments = target.partition("?")[0].split("/")
    path = "/".join("*" if any(map(str.isdigit, segment)) else segment for segment in segments)
    return f"{method} {path} to {request.topic}"


def request_events(
    at: float,
    variable: str,
    *,
    method: str,
    target: str,
    headers: Iterable[tuple[str, bytes]],
    body: bytes,
    status: int,
) -> list[Event]:
    """Return the event for an HTTP request if the dependency has accepted it as a change.

    `variable` names the dependency. `status` is the status of the dependency's own response,
    whether or not the application received that response. `Idempotency-Key` is the only header that
    is kept, because other headers may hold credentials.
    """
    if method.upper() in READING_METHODS or status not in _ACCEPTED:
        return []
    kept = [(name.lower(), value) for name, value in headers if name.lower() == "idempotency-key"]
    content = content_of(f"{method.upper()} {target}".encode(), body or None, kept)
    return [Event(at=at, what=What.REQUESTED, topic=variable, records=(content,))]
