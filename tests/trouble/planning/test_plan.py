"""Tests for parsing and formatting a trouble plan."""

import pytest

from tidings.errors import InvalidRequest
from tidings.trouble.planning.plan import BASELINE, Plan, read_plan


@pytest.mark.parametrize(
    "plan", [BASELINE, Plan(7), Plan(7, frozenset()), Plan(7, frozenset({"4f0a", "c21e"}))]
)
def test_plan_string_round_trip(plan: Plan) -> None:
    assert read_plan(str(plan)) == plan


@pytest.mark.parametrize(
    "text", ["", "x", "-1", "7:x", "7:4f0a,", "7 4f0a", str(2**32), "7" * 5000]
)
def test_invalid_plan_string_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequest, match="seed"):
        read_plan(text)
