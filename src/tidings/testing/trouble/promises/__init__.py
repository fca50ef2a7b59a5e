"""Judges an application's promises from the history of a run, without I/O, clock or randomness.

A `promise` names a source, a sink, and the key that links their records. `records` extracts the
records of a topic from a history, `keys` their keys, and `matching` pairs inputs with outputs.
`judge` combines the checks in `losses`, `order` and `commits` into a `verdict`. `positions` tells
lost records from unprocessed ones, and `progress` tells whether the application has work left.
"""

from tidings.testing.trouble.promises.judge import judge
from tidings.testing.trouble.promises.promise import Promise, promise, promise_of_json
from tidings.testing.trouble.promises.verdict import PromiseBroken, Verdict, Violation

__all__ = [
    "Promise",
    "PromiseBroken",
    "Verdict",
    "Violation",
    "judge",
    "promise",
    "promise_of_json",
]
