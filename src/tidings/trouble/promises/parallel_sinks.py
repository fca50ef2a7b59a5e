"""Learns from a run without trouble which sinks each get an output of every record.

Several sinks are either alternatives, such as a table and a dead-letter topic, or parallel, such as
a row and an event. If parallel sinks counted as alternatives, the row would hide a lost event.
"""

from collections.abc import Sequence
from itertools import chain

from tidings.trouble.history.events import Event
from tidings.trouble.history.keys import Key
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.promise import Promise


def find_parallel_sinks(promise: Promise, events: Sequence[Event]) -> tuple[str, ...]:
    """Return the largest set of two or more sinks that have outputs of exactly the same inputs."""
    reached = {
        matched.key: {output.topic for output in chain(*matched.outputs, matched.surplus)}
        for matched in Flow(promise, events).matches
    }
    together: dict[frozenset[Key], list[str]] = {}
    for sink in promise.destinations:
        if keys := frozenset(key for key, sinks in reached.items() if sink in sinks):
            together.setdefault(keys, []).append(sink)
    largest = max(together.values(), key=len, default=[])
    return tuple(largest) if len(largest) > 1 else ()
