"""The judge of aborting applications names each anomaly, and accepts unknown outcomes."""

import pytest

from tests.programs.chaos.aborts import anomalies

WHOLE = ["t 0 2", "t 1 2"]


@pytest.mark.parametrize(
    ("step", "values", "expected"),
    [
        ("committed", WHOLE, None),
        ("commit", WHOLE, None),
        ("commit", [], None),
        ("aborted", [], None),
        ("aborted", WHOLE[:1], "aborted read"),
        ("begin", WHOLE, "aborted read"),
        ("committed", [], "lost write"),
        ("commit", WHOLE[1:], "torn transaction"),
        ("committed", WHOLE[:1] * 2, "torn transaction"),
        ("committed", WHOLE * 2, "duplicate record"),
    ],
)
def test_anomaly_is_named(step, values, expected):
    assert dict(anomalies({"t": step}, [*values, "other 0 1"])).get("t") == expected
