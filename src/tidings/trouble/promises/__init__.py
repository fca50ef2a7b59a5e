"""Judges an application's promises from the history of a run, without I/O, clock or randomness.

A `promise` names sources, sinks, and the key that links their records. `records` extracts records
from a history, `matching` pairs inputs with outputs, `transit` finds their copies on the way,
`positions` tells how far groups have read, and `flow` puts these together. `judge` combines the
checks in `losses`, `order`, `commits` and `uncommitted` into a `verdict`. `progress` tells whether
the application has work left, and `parallel_sinks` which sinks go together.

A promise may also have a `baseline`, which `learning` derives from the `results` of runs without
trouble, flattened into `rows`: the `generated` values, what the other `columns` depend on, and the
application's `habits`. `reach` doubts a baseline with too few outputs. `differences` is the check
against the baseline. It applies the `comparison` to each output, excuses `dead_letters`, explains
wrong `totals`, and lets `names` raise doubts. `traces` attributes outputs to inputs if no key was
stated.
"""

from tidings.trouble.promises.judge import judge
from tidings.trouble.promises.promise import Promise, promise, promise_of_json
from tidings.trouble.promises.verdict import PromiseBroken, Verdict, Violation

__all__ = [
    "Promise",
    "PromiseBroken",
    "Verdict",
    "Violation",
    "judge",
    "promise",
    "promise_of_json",
]
