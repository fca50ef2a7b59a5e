"""Describes events in sentences."""

import msgspec

from tidings.trouble.history.events import DIRECT_INPUT, Binary, Content, Data, Event, What
from tidings.trouble.history.outputs import (
    DATABASES,
    TABLE_PREFIX,
)

CONTENT_CHARS_MAX = 80
CONTENTS_MAX = 3
"""The maximum number of records shown per batch."""

_UPDATE = "changed "

_OF_THE_PROCESS = (What.RESTARTED, What.READY, What.STOPPED)


def is_of_table(event: Event) -> bool:
    """Whether an event is a change of a row."""
    return event.topic.startswith(TABLE_PREFIX)


def sentence_of(event: Event) -> str:
    """Return an event as one line: its actor, and then its action."""
    has_own_subject = event.what is What.TROUBLE or _is_direct_input(event)
    return f"{actor_of(event)}{':' if has_own_subject else ''} {action_of(event)}"


def actor_of(event: Event) -> str:
    """Return the actor of an event, usually a client id."""
    if event.what is What.TROUBLE:
        return "trouble"
    if is_of_table(event):
        return DATABASES
    if event.what in (What.APPEARED, What.DISAPPEARED, What.REQUESTED, What.CHECKED):
        return event.topic
    if event.is_unnamed:
        return "a client without an id"
    return event.client or ("the application" if event.what in _OF_THE_PROCESS else "the test")


def action_of(event: Event) -> str:  # noqa: C901 -- one case for each event
    """Return the rest of the sentence that starts with the actor."""
    partition = f"{event.topic}/{event.partition}"
    match event.what:
        case What.PRODUCED:
            how = _in_transaction(event) + _words(event)
            return f"wrote {offsets(event)} of {partition}{how}: {_contents(event)}"
        case What.DEDUPLICATED:
            return f"sent {_contents(event)} to {partition}; the broker dropped it: {event.words}"
        case What.POSITION:
            return f"{event.group} is at offset {event.first} of {partition}"
        case What.RESTARTED:
            return f"{event.words}, and was restarted"
        case What.READY:
            return "finished its start"
        case What.STOPPED:
            return "had nothing left to do, and stopped"
        case What.RESUMED:
            return "continued after a pause"
        case What.FETCHED if event.last < event.first:
            return f"waits for offset {event.first} of {partition}"
        case What.FETCHED:
            return f"received {offsets(event)} of {partition}"
        case What.COMMITTED:
            transaction = _in_transaction(event)
            return f"committed offset {event.first} of {partition} for {event.group}{transaction}"
        case What.ACKNOWLEDGED:
            return f"acknowledged {offsets(event)} of {partition} for {event.group}{_words(event)}"
        case What.JOINED | What.LEFT:
            return f"{event.what.value} the group {event.group}" + _words(event)
        case What.BEGUN | What.ENDED | What.ABORTED:
            verb = event.what.value.removeprefix("transaction ")
            return f"{verb} the transaction {event.transaction}{_words(event)}"
        case What.REFUSED:
            return f"got an error: {event.words}"
        case What.TROUBLE:
            return event.words or event.kind
        case What.WITHDRAWN:
            return f"transaction not committed: {offsets(event)} of {partition}"
        case What.COMPACTED:
            return f"{event.topic} is compacted"
        case What.APPEARED | What.DISAPPEARED if _is_direct_input(event):
            return f"{event.records[0].key} {event.words or 'was sent'}"
        case What.APPEARED if is_of_table(event) and event.words.startswith(_UPDATE):
            return f"{event.words} in the row {_short(event.records[0].key)} of {event.topic}"
        case What.APPEARED | What.DISAPPEARED if is_of_table(event):
            verb = "had" if event.what is What.APPEARED else "no longer had"
            return f"{verb} {_short(event.records[0].value)} in {event.topic}"
        case What.APPEARED:
            return f"listed {_contents(event)} for the first time{_words(event)}"
        case What.DISAPPEARED:
            return f"no longer listed {_contents(event)}"
        case What.REQUESTED:
            return f"accepted {_contents(event)}"
        case What.CHECKED:
            return "was read after the commit had arrived"
        case What.EXPECTED:
            return "stated its promise"


def describe_update(before: Content, after: Content) -> str:
    """Describe the columns in which two versions of a row differ; empty if there are none."""
    old, new = (
        msgspec.json.decode(str(row.value), type=dict[str, msgspec.Raw]) for row in (before, after)
    )
    changes = [
        f"{column} from {_short(bytes(old[column]).decode())} to {_short(bytes(value).decode())}"
        for column, value in new.items()
        if column in old and value != old[column]
    ]
    return _UPDATE + ", ".join(changes) if changes else ""


def offsets(event: Event) -> str:
    """Describe the offsets of an event."""
    if event.first == event.last:
        return f"offset {event.first}"
    return f"offsets {event.first} to {event.last}"


def label_of(event: Event) -> str:
    """Return a short label with the event's offsets; empty if it has none."""
    if event.first < 0 or event.what is What.TROUBLE or is_of_table(event):
        return ""
    return str(event.first) if event.first >= event.last else f"{event.first}-{event.last}"


def _is_direct_input(event: Event) -> bool:
    return event.kind == DIRECT_INPUT


def _in_transaction(event: Event) -> str:
    return f" in the transaction {event.transaction}" if event.transaction else ""


def _words(event: Event) -> str:
    return f" ({event.words})" if event.words else ""


def _contents(event: Event) -> str:
    shown = [_content(record) for record in event.records[:CONTENTS_MAX]]
    left = len(event.records) - len(shown)
    return ", ".join(shown) + (f" and {left} more" if left else "")


def _content(content: Content) -> str:
    if content.value is None and content.key is not None:
        return f"the key {_short(content.key)}"
    key = "" if content.key is None else f"{_short(content.key_json or content.key)} = "
    return key + _short(content.value_json or content.value)


def _short(data: Data) -> str:
    if data is None:
        return "null"
    text = f"base64 {data.base64}" if isinstance(data, Binary) else data
    return text if len(text) <= CONTENT_CHARS_MAX else f"{text[:CONTENT_CHARS_MAX]}…"
