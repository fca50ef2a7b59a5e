"""The requests that an HTTP dependency has answered, as events of a history."""

from collections.abc import Iterable

from tidings.trouble.history.events import Event, What, content_of

_READING_METHODS = ("GET", "HEAD", "OPTIONS", "TRACE", "CONNECT")

_ACCEPTED = range(200, 300)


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
    """Return the event of a request, if it is an output: the dependency has accepted a change.

    `variable` names the dependency, and `status` is that of its own response, whether or not the
    application received it. Of the headers only `Idempotency-Key` is kept, since others may hold
    credentials.
    """
    if method.upper() in _READING_METHODS or status not in _ACCEPTED:
        return []
    kept = [(name.lower(), value) for name, value in headers if name.lower() == "idempotency-key"]
    content = content_of(f"{method.upper()} {target}".encode(), body or None, kept)
    return [Event(at=at, what=What.REQUESTED, topic=variable, records=(content,))]
