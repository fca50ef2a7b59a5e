"""What an application did with its topics, as a broker saw it.

A history is a list of `events`. `recorder` makes them from the requests of clients and their
answers, which `requests` reads. `stored` adds records of which no request told. `files` writes and
reads events as JSON lines.
"""

from tidings.testing.trouble.history.events import Content, Event, What
from tidings.testing.trouble.history.files import is_application_history, load_events, save_events
from tidings.testing.trouble.history.recorder import Recorder
from tidings.testing.trouble.history.stored import stored_events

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
