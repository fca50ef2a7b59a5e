"""Runs the simulator or a test in a child process that has a bug planted in one module."""

import json
import os
import re
import signal
import subprocess
import sys
from functools import cache
from importlib.machinery import SourceFileLoader
from pathlib import Path
from typing import NamedTuple

from tests import ROOT

SOURCE = ROOT / "src"

SEED_CPU_S_MAX = 30.0
"""The CPU limit per seed. It catches bugs that loop without yielding to the simulator."""

STALE_MUTANT_ERROR = re.compile(
    r"(?:NameError|ImportError|SyntaxError)[:(].*"
    r"|AttributeError[:(](?!.'NoneType').*"
    r"|TypeError[:(].*(?:positional|keyword|keyword-only) argument.*"
)
"""These errors mean that the mutant is out of date, not that it was caught."""


class Mutant(NamedTuple):
    """A planted bug."""

    description: str
    file: str
    old: str
    """Text that occurs exactly once in the file."""
    new: str
    design: str = "journal"
    """The kind of simulated run that catches it."""
    test: str = ""
    """The test that catches it, if simulated runs rarely or never do."""


class Catch(NamedTuple):
    """How a planted bug was caught."""

    seed: int | None
    """None if the mutant's test caught it."""
    message: str


def catch(mutant: Mutant, seeds: range) -> Catch | None:
    """Run the mutant's test, or seeds until the first one fails; return None if nothing fails.

    Raises:
        AssertionError: The mutant is out of date, or the failure also occurs without it.
    """
    result = _run_child(mutant, seeds)
    if result is not None:
        control = _run_without_bug(mutant.design, mutant.test, result.seed or 0)
        assert control is None, f"{mutant.design} fails without a planted bug: {control}"
    return result


@cache
def _run_without_bug(design: str, test: str, seed: int) -> Catch | None:
    """Run a test or a seed on the unchanged source. Most bugs are caught by the same few seeds."""
    return _run_child(Mutant("no bug", "", "", "", design, test), range(seed, seed + 1))


def _run_child(mutant: Mutant, seeds: range) -> Catch | None:
    child = subprocess.run(
        [sys.executable, "-m", __spec__.name, json.dumps([mutant, seeds.start, seeds.stop])],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert child.returncode == 0, (
        f"cannot run {mutant.description!r}:\n{child.stdout}{child.stderr}"
    )
    result = json.loads(child.stdout.splitlines()[-1])
    return Catch(*result) if result else None


# The child process --------------------------------------------------------------------------------


def _plant(mutant: Mutant) -> None:
    """Patch a module's source at import time. Other modules keep their cached bytecode."""
    path = (SOURCE / "tidings" / mutant.file).resolve()
    text = path.read_text()
    assert text.count(mutant.old) == 1, f"{mutant.file} has changed"
    text = text.replace(mutant.old, mutant.new)
    if path.with_suffix(".pxd").exists():
        os.environ["TIDINGS_EXTENSIONS"] = "no"
    code = compile(text, path, "exec")
    get_code = SourceFileLoader.get_code
    SourceFileLoader.get_code = lambda loader, name: (
        code if Path(loader.path) == path else get_code(loader, name)
    )


def _finish(result: Catch | None) -> None:
    sys.stdout.write(f"\n{json.dumps(result)}\n")
    sys.stdout.flush()
    os._exit(0)


def _reject_if_stale(failure: str) -> None:
    """Search the whole failure, because the broker may log the error, or raise another for it."""
    if error := STALE_MUTANT_ERROR.search(failure):
        sys.exit(f"The mutant is out of date: {error[0]}")


def _run_test(test: str) -> Catch | None:
    import pytest  # noqa: PLC0415 -- its plugins import Tidings, which must wait for `_plant`

    failures = []

    class FailureRecorder:
        def pytest_runtest_logreport(self, report):
            if report.failed:
                failures.extend([report.longreprtext, report.caplog])

    # Otherwise pytest loads Tidings with its own loader, to rewrite assertions.
    status = pytest.main(["-x", "-q", "--assert=plain", test], plugins=[FailureRecorder()])
    _reject_if_stale("\n".join(failures))
    assert status in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}, status
    return Catch(None, test.partition("::")[2]) if status else None


def _run_seeds(design: str, seeds: range) -> Catch | None:
    from tidings.simulator.runs import draw_plan, simulate  # noqa: PLC0415 -- after `_plant`

    for seed in seeds:
        endless = Catch(seed, "the run never ends")
        signal.signal(signal.SIGPROF, lambda *_, endless=endless: _finish(endless))
        signal.setitimer(signal.ITIMER_PROF, SEED_CPU_S_MAX)
        if failure := simulate(draw_plan(design, seed)).failure:
            _reject_if_stale(failure)
            lines = [line.strip(" |") for line in failure.splitlines() if line.strip(" |+-")]
            return Catch(seed, lines[-1])
    return None


if __name__ == "__main__":
    fields, start, stop = json.loads(sys.argv[1])
    planted = Mutant(*fields)
    sys.path.insert(0, str(SOURCE.resolve()))
    if planted.file:
        _plant(planted)
    _finish(
        _run_test(planted.test) if planted.test else _run_seeds(planted.design, range(start, stop))
    )
