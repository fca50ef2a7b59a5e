"""Judges what an application promised, from the history of a run, without I/O, clock or randomness.

A `promise` names a source, a sink and the key that connects their records. `records` finds the
records of a topic in a history, `keys` their keys, and `matching` the outputs of each input.
`judge` has `judge`; `losses`, `order` and `commits` judge one promise each, and `verdict` is what
they find. `progress` knows whether the application has done all that it had to do.
"""

from tidings.testing.trouble.promises.judge import judge
from tidings.testing.trouble.promises.progress import PATIENCE_S, is_done
from tidings.testing.trouble.promises.promise import Promise, promise, promise_of_json
from tidings.testing.trouble.promises.verdict import Broken, PromiseBroken, Verdict

__all__ = [
    "PATIENCE_S",
    "Broken",
    "Promise",
    "PromiseBroken",
    "Verdict",
    "is_done",
    "judge",
    "promise",
    "promise_of_json",
]
