"""The Tidings test suite. Its folders mirror the packages of `src/tidings`.

- `support` has the helpers, fakes and servers that tests share. It contains no tests.
- `programs` has the long checks that make targets run: `python -m tests.programs.chaos.run`.
  The tests of the same subject are beside each program.
"""

from pathlib import Path

ROOT = Path(__file__).parents[1]
"""The root of the checkout."""
