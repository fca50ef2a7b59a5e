"""Application histories; see `tidings.testing.trouble.history`."""

from tidings.testing.trouble.history import (
    Content,
    Event,
    Recorder,
    What,
    is_application_history,
    load_events,
    save_events,
    stored_events,
)

__all__ = [
    "Content",
    "Event",
    "Recorder",
    "What",
    "is_application_history",
    "load_events",
    "save_events",
    "stored_events",
]
