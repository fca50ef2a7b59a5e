"""Every mutant still applies to the source, and the simulator catches a quick sample."""

import pytest

from tests.support.mutants.catalog import MUTANTS
from tests.support.mutants.runner import ROOT, SOURCE, Mutant, catch

NAMES = [f"{mutant.design}: {mutant.description}" for mutant in MUTANTS]
SAMPLE = (
    "results go to the wrong requests",
    "`naive` repeats an append whose outcome is unknown",
)
"""These show that the runner works. `make sim-mutants` runs all mutants."""

SEEDS = 40


@pytest.mark.parametrize("mutant", MUTANTS, ids=NAMES)
def test_mutant_matches_exactly_one_place_in_source(mutant: Mutant) -> None:
    text = (SOURCE / "tidings" / mutant.file).read_text()
    assert text.count(mutant.old) == 1
    assert mutant.old != mutant.new
    if mutant.test:
        file, _, name = mutant.test.partition("::")
        assert f"def {name}(" in (ROOT / file).read_text()


@pytest.mark.extended
@pytest.mark.parametrize("description", SAMPLE)
def test_simulator_catches_mutant(description: str) -> None:
    (mutant,) = [mutant for mutant in MUTANTS if mutant.description == description]
    assert catch(mutant, range(SEEDS))


def test_harmless_mutant_is_not_caught() -> None:
    line = "        self.level = level\n"
    assert catch(Mutant("harmless", "core/state.py", line, f"{line}\n"), range(1)) is None


@pytest.mark.extended
@pytest.mark.parametrize(
    ("statement", "test"),
    [
        ("self.renamed", ""),
        ("type(self)(renamed=1)", "tests/core/test_groups.py"),
    ],
)
def test_mutant_that_uses_a_removed_name_does_not_count_as_caught(statement, test) -> None:
    line = "        self.level = level\n"
    mutant = Mutant("stale", "core/state.py", line, f"        {statement}\n", test=test)
    with pytest.raises(AssertionError, match=r"out of date: \w+Error.*renamed"):
        catch(mutant, range(1))


def test_there_are_at_least_20_uniquely_named_mutants() -> None:
    assert len(MUTANTS) >= 20
    assert len(dict.fromkeys(NAMES)) == len(MUTANTS)
