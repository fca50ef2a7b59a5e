"""Run the Python sample applications under light trouble. `make trouble` runs the full set."""

import pytest

import tidings.testing
from tests.programs.trouble.applications.collection import PYTHON
from tests.programs.trouble.applications.harness import run
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises.verdict import Breach
from tidings.trouble.runs import idle_detection

pytestmark = pytest.mark.extended

NEED_TROUBLE = {
    "asks_for_no_acknowledgements",
    "ignores_failed_deliveries",
    "keeps_its_batch_over_a_rebalance",
}
"""Applications whose bugs show only under trouble."""

FAIL_WITHOUT_TROUBLE = [
    sample for sample in PYTHON if sample.mistake and sample.name not in NEED_TROUBLE
]
CORRECT = [sample for sample in PYTHON if not sample.mistake]


@pytest.fixture(scope="module")
def kafka():
    """A separate broker, so that its trouble does not affect other tests."""
    with tidings.testing.broker() as running:
        yield running


def _name(application):
    return f"{application.client}-{application.name}"


@pytest.mark.parametrize("application", FAIL_WITHOUT_TROUBLE, ids=_name)
def test_unconditional_bug_is_found_without_trouble(kafka, application, monkeypatch):
    monkeypatch.setattr(idle_detection, "COMMIT_TIMEOUT_S", 1.0)
    verdict = run(kafka, application, Plan(0))
    # An application that never started would have unprocessed records too.
    assert verdict.counts.keys() - {Breach.UNPROCESSED}, str(verdict)


@pytest.mark.parametrize("application", CORRECT, ids=_name)
def test_correct_application_keeps_its_promise_under_trouble(kafka, application):
    verdict = run(kafka, application, Plan(11))
    assert verdict.is_kept, str(verdict)
