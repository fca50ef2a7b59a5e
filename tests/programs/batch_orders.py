"""Model-checks producer ordering (guarantee 13) for up to five batches: `make sim`."""

import argparse
from itertools import product

from tests.support.engine.batch_orders import explore
from tests.support.engine.producer_models import Library

SIZES = ((5, 0), (3, 1), (2, 2))
"""Pairs of a batch count and the number of faults in addition to rejected first attempts."""


def main() -> None:
    """Explore each size with each producer; a violation raises an error that lists its steps."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, nargs=2, action="append", metavar=("BATCHES", "FAULTS"))
    for batch_count, faults_max in parser.parse_args().size or SIZES:
        for library, is_known in product(Library, (False, True)):
            state_count = explore(library, batch_count, faults_max, is_known=is_known)
            producer = "known" if is_known else "new"
            print(  # noqa: T201 -- the result
                f"{library.value:12} {producer:5} producer, {batch_count} batches, "
                f"{faults_max} additional faults: {state_count:9,} states",
                flush=True,
            )


if __name__ == "__main__":
    main()
