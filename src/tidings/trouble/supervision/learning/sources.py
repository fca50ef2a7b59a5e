"""Finds an application's sources: the topics that it reads, and does not write itself."""

from collections.abc import Sequence

from tidings.errors import InvalidRequest
from tidings.trouble.history import Event, What
from tidings.trouble.history.events import has_client
from tidings.trouble.promises import names

SUBSCRIPTION_WAIT_S = 2.0
"""How long an application that reads a topic may take to read a further topic."""

FIRST_FETCH_WAIT_S = 30.0
"""How long an application may take from its first request until it reads any topic."""

START_WAIT_S = 120.0

TOPICS_SHOWN_MAX = 10

_REMEDY = "Name the topic of each input file, as in --input TOPIC=FILE, or use --source."


def has_subscribed(events: Sequence[Event], now_s: float) -> bool:
    """Whether an application without input has had enough time to reveal which topics it reads."""
    first_fetches = {e.topic: e.at for e in reversed(events) if e.what is What.FETCHED}
    if topics_read(events):
        joins = {e.group: e.at for e in reversed(events) if e.what is What.JOINED}
        return now_s > max((*first_fetches.values(), *joins.values())) + SUBSCRIPTION_WAIT_S
    first_s = next((event.at for event in events if has_client(event)), None)
    return now_s > (START_WAIT_S if first_s is None else first_s + FIRST_FETCH_WAIT_S)


def topics_read(events: Sequence[Event]) -> list[str]:
    """Return the possible source topics: those that no client wrote, except auxiliary topics."""
    written = {event.topic for event in events if event.what is What.PRODUCED and has_client(event)}
    read = sorted({event.topic for event in events if event.what is What.FETCHED} - written)
    read = [topic for topic in read if not names.is_internal(topic)]
    return [topic for topic in read if not names.is_for_failures(topic)] or read


def stages_of(events: Sequence[Event]) -> list[str]:
    """Return the topics in which the application passes records to itself."""
    written = {event.topic for event in events if event.what is What.PRODUCED and has_client(event)}
    read = {event.topic for event in events if event.what is What.FETCHED}
    return [topic for topic in sorted(read & written) if not names.is_internal(topic)]


def has_skipped_stage(events: Sequence[Event]) -> bool:
    """Whether the application began to read one of its own topics too late to get all records."""
    stages = stages_of(events)
    firsts = {(e.what, e.topic, e.partition): e.first for e in reversed(events) if has_client(e)}
    return any(
        offset > firsts.get((What.PRODUCED, topic, partition), offset)
        for (what, topic, partition), offset in firsts.items()
        if what is What.FETCHED and topic in stages
    )


def choose_sources(topics: Sequence[str], file_names: Sequence[str]) -> list[str]:
    """Return the topic for each input file, or without files, the topic for an input command.

    If the application reads several topics, each file goes to the topic with the file's name. The
    caller must then check that the application itself writes the remaining topics.

    Raises:
        InvalidRequest: The sources are ambiguous, or there are none.
    """
    if not topics:
        raise InvalidRequest(
            f"The application read no topic, as happens with a subscription by pattern. {_REMEDY}"
        )
    if len(topics) == 1 and len(file_names) <= 1:
        return list(topics)
    if file_names and len(set(file_names)) == len(file_names) and set(file_names) <= set(topics):
        return list(file_names)
    raise ambiguity(topics)


def ambiguity(topics: Sequence[str]) -> InvalidRequest:
    """Return the error that asks the user for the sources."""
    listed = ", ".join(topics[:TOPICS_SHOWN_MAX])
    return InvalidRequest(f"The source is ambiguous: the application reads {listed}. {_REMEDY}")
