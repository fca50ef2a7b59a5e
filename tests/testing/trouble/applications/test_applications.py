"""The applications in Python, with little trouble; `make trouble` runs all, and with more."""

import pytest
from collection import PYTHON
from trying import REJOIN_TIMEOUT_S, run

import tidings.testing
from tidings.testing.trouble.plan import Plan

NEED_TROUBLE = {
    "asks_for_no_acknowledgements",
    "ignores_failed_deliveries",
    "keeps_its_batch_over_a_rebalance",
}
"""Their mistakes do no harm without it."""

PLAIN = [each for each in PYTHON if each.mistake and each.name not in NEED_TROUBLE]
RIGHT = [each for each in PYTHON if not each.mistake]


@pytest.fixture(scope="module")
def kafka():
    """A broker whose trouble does not concern other tests."""
    with tidings.testing.broker() as running:
        yield running


def _name(application):
    return f"{application.client}-{application.name}"


@pytest.mark.parametrize("application", PLAIN, ids=_name)
def test_mistake_that_needs_no_trouble_is_found_without_any(kafka, application):
    verdict = run(kafka, application, Plan(0), patience_s=1)
    assert verdict.outputs, "the application never began"
    assert not verdict.is_kept


@pytest.mark.parametrize("application", RIGHT, ids=_name)
def test_right_application_keeps_its_promise_with_trouble(kafka, application):
    verdict = run(kafka, application, Plan(11), REJOIN_TIMEOUT_S)
    assert verdict.is_kept, str(verdict)
