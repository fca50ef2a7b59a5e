from random import Random
from typing import Any

import pytest

from tests.challenge.workbench.test_summary import history, polled, sent
from tidings.challenge.checker.history import Event
from tidings.challenge.checker.kafka import check
from tidings.challenge.workbench.live_checker import LiveChecker

LIVE_ANOMALIES = (
    "int-poll-skip",
    "poll-skip",
    "int-nonmonotonic-poll",
    "nonmonotonic-poll",
    "inconsistent-offsets",
    "G1a",
    "duplicate",
)


def live_counts(events: list[Event]) -> dict[str, int]:
    live_checker = LiveChecker()
    for event in events:
        live_checker.observe(event)
    return live_checker.counts


FAILED_SEND: list[tuple[int, Any, str, Any]] = [
    (0, "invoke", "send", [["send", "k", 1]]),
    (0, "fail", "send", [["send", "k", 1]]),
]
THREE_SENDS = [*sent(0, "k", 0, 1), *sent(0, "k", 1, 2), *sent(0, "k", 2, 3)]


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        ([*THREE_SENDS, *polled(1, {"k": [[0, 1], [1, 2], [2, 3]]})], {}),
        ([*THREE_SENDS, *polled(1, {"k": [[0, 1], [2, 3]]})], {"int-poll-skip": 1}),
        ([*polled(1, {"k": [[0, 1], [2, 3]]}), *sent(0, "k", 1, 2)], {"int-poll-skip": 1}),
        ([*THREE_SENDS, *polled(1, {"k": [[1, 2], [0, 1]]})], {"int-nonmonotonic-poll": 1}),
        (
            [*THREE_SENDS, *polled(1, {"k": [[0, 1]]}), *polled(1, {"k": [[2, 3]]})],
            {"poll-skip": 1},
        ),
        ([*THREE_SENDS, *polled(1, {"k": [[0, 1]]}), *polled(2, {"k": [[2, 3]]})], {}),
        (
            [*THREE_SENDS, *polled(1, {"k": [[1, 2]]}), *polled(1, {"k": [[0, 1]]})],
            {"nonmonotonic-poll": 1},
        ),
        ([*sent(0, "k", 0, 1), *sent(1, "k", 0, 2)], {"inconsistent-offsets": 1}),
        ([*sent(0, "k", 0, 1), *polled(1, {"k": [[0, 1], [1, 1]]})], {"duplicate": 1}),
        ([*FAILED_SEND, *polled(1, {"k": [[0, 1]]})], {"G1a": 1}),
        ([*polled(1, {"k": [[0, 1], [5, 6]]})], {}),
        (
            [
                *THREE_SENDS,
                (1, "invoke", "txn", [["send", "j", 1], ["poll"], ["poll"]]),
                (1, "fail", "txn", [["send", "j", 1], ["poll"], ["poll"]]),
                (2, "invoke", "txn", [["send", "k", 4], ["poll"], ["poll"]]),
                (
                    2,
                    "ok",
                    "txn",
                    [["send", "k", [3, 4]], ["poll", {"k": [[0, 1]]}], ["poll", {"k": [[2, 3]]}]],
                ),
                *polled(3, {"j": [[0, 1]]}),
            ],
            {"poll-skip": 1, "G1a": 1},
        ),
    ],
)
def test_live_checker_reports_definite_anomalies(
    operations: list[Any], expected: dict[str, int]
) -> None:
    assert live_counts(history(*operations)) == expected


@pytest.mark.parametrize("seed", range(60))
def test_live_checker_agrees_with_full_checker(seed: int) -> None:
    """Polls skip, repeat and reorder records at random."""
    rng = Random(seed)
    operations: list[Any] = []
    for offset in range(8):
        operations += sent(0, "k", offset, offset)
        if rng.random() < 0.7:
            offsets = sorted(rng.sample(range(offset + 1), rng.randint(0, offset + 1)))
            if rng.random() < 0.1:
                rng.shuffle(offsets)
            operations += polled(rng.randint(1, 2), {"k": [[o, o] for o in offsets]})
    events = history(*operations)
    expected = check(events).anomaly_counts
    expected_live = {name: count for name, count in expected.items() if name in LIVE_ANOMALIES}
    assert live_counts(events) == expected_live


def test_live_checker_resets_positions_on_reassignment() -> None:
    assign: list[tuple[int, Any, str, Any]] = [
        (1, "invoke", "assign", ["other"]),
        (1, "ok", "assign", ["other"]),
    ]
    events = history(
        *THREE_SENDS, *polled(1, {"k": [[0, 1]]}), *assign, *polled(1, {"k": [[2, 3]]})
    )
    assert live_counts(events) == {}
