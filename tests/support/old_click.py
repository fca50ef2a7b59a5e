"""Lets `make versions` run the tests on click 8.1, whose test runner mixes stdout and stderr."""

from functools import partialmethod

from click.testing import CliRunner, Result


def adapt_runner() -> None:
    """Give a result both streams separately, and together as `output`, as since click 8.2."""
    if hasattr(CliRunner(), "mix_stderr"):
        CliRunner.__init__ = partialmethod(CliRunner.__init__, mix_stderr=False)
        Result.output = property(lambda result: result.stdout + result.stderr)
