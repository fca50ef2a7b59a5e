"""Generates docs/reference/store-checks.md by running the decision on all evidence."""

import re
from collections import Counter
from itertools import product

from tidings.deployment.decision import (
    Address,
    Blobs,
    Claim,
    Decision,
    Evidence,
    Proof,
    Rival,
    Verdict,
    decide,
)

ALL_EVIDENCE = [
    Evidence(*values) for values in product(Claim, Address, Proof, Blobs, (False, True), Rival)
]

_PAGE = """\
# Store checks

`make docs` generates this page from the function that decides whether a broker may use its blob
store. [One blob store per cluster](../explanation/ownership.md) explains the evidence.

- **refuse:** the broker exits with the reason, and changes nothing.
- **wait:** it does not serve yet, and keeps checking.
- **serve:** it serves, but deletes no blobs.

| result | reason | remedy |
|---|---|---|
{rows}"""


def page() -> str:
    """Return the page. Within a result, the reasons that most evidence leads to come first."""
    decisions = [decision for decision, _ in Counter(map(decide, ALL_EVIDENCE)).most_common()]
    decisions.sort(key=lambda decision: list(Verdict).index(decision.verdict))
    return _PAGE.format(rows="".join(map(_row, decisions)))


def _row(decision: Decision) -> str:
    reason = re.sub(r"\{(\w+)\}", lambda name: name[1].upper(), decision.reason)
    return (
        f"| {decision.verdict.value} | {reason} | {decision.remedy and decision.remedy + '.'} |\n"
    )
