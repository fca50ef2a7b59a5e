import pytest

from tidings.challenge.checker.commits import check_commits
from tidings.challenge.checker.history import Event
from tidings.errors import InvalidRequest


def begin(process, offset):
    return [(process, "invoke", "commit", {"k": offset})]


def end(process, offset, outcome="ok"):
    return [(process, outcome, "commit", {"k": offset})]


def commit(offset, outcome="ok"):
    return begin("a", offset) + end("a", offset, outcome)


def transaction(outcome, value=None):
    return [("a", "invoke", "commit", None), ("a", outcome, "commit", value)]


BEGIN_LIST = [("r", "invoke", "list", ["k"])]


def end_list(offset):
    return [("r", "ok", "list", {} if offset is None else {"k": offset})]


def list_offsets(offset):
    return BEGIN_LIST + end_list(offset)


def check(events):
    return check_commits(
        [
            Event(index=index, time=index, type=kind, process=process, f=f, value=value)
            for index, (process, kind, f, value) in enumerate(events)
        ]
    )


@pytest.mark.parametrize(
    "events",
    [
        list_offsets(None),
        commit(0) + list_offsets(0),
        commit(5) + commit(2) + list_offsets(5),
        list_offsets(None) + commit(5),
        BEGIN_LIST + commit(5) + end_list(None),
        BEGIN_LIST + commit(5) + end_list(5),
        commit(2) + begin("b", 5) + list_offsets(2) + end("b", 5),
        commit(2) + begin("b", 5) + list_offsets(5),
        commit(5, "info") + list_offsets(None) + list_offsets(5),
        commit(5, "fail") + list_offsets(None),
        transaction("ok", {"k": 3}) + list_offsets(3),
        transaction("info") + list_offsets(3),
        [*commit(5), *BEGIN_LIST, ("r", "info", "list", ["k"])],
    ],
)
def test_correct_committed_offsets_are_valid(events):
    verdict = check(events)
    assert verdict.valid
    assert verdict.anomalies == {}


@pytest.mark.parametrize(
    ("events", "name", "evidence"),
    [
        (commit(0) + list_offsets(None), "lost-commit", [1, 3]),
        (commit(2) + commit(5) + list_offsets(2), "lost-commit", [3, 5]),
        (commit(5) + list_offsets(0), "lost-commit", [1, 3]),
        (commit(5) + commit(9, "info") + list_offsets(None), "lost-commit", [1, 5]),
        (transaction("ok", {"k": 3}) + list_offsets(None), "lost-commit", [1, 3]),
        (commit(5) + commit(2) + list_offsets(2), "rewound-commit", [1, 3, 5]),
        (begin("b", 2) + commit(5) + end("b", 2) + list_offsets(2), "rewound-commit", [2, 3, 5]),
        (list_offsets(0), "phantom-commit", [1]),
        (list_offsets(-1), "phantom-commit", [1]),
        (commit(5) + list_offsets(6), "phantom-commit", [3]),
        (list_offsets(5) + commit(5), "phantom-commit", [1]),
        (commit(5, "fail") + list_offsets(5), "phantom-commit", [3]),
        (transaction("fail") + list_offsets(3), "phantom-commit", [3]),
        (transaction("ok", {"k": 3}) + list_offsets(4), "phantom-commit", [3]),
        (transaction("info") + list_offsets(-1), "phantom-commit", [3]),
        (list_offsets(3) + transaction("info"), "phantom-commit", [1]),
    ],
)
def test_wrong_committed_offsets_are_reported_with_evidence(events, name, evidence):
    verdict = check(events)
    assert (verdict.valid, verdict.anomaly_counts) == (False, {name: 1})
    assert verdict.anomalies[name][0].event_indexes == evidence


def test_offset_listing_may_omit_unrequested_key():
    assert check([*commit(5), ("r", "invoke", "list", ["j"]), *end_list(None)]).valid


@pytest.mark.parametrize(
    "events",
    [
        end_list(1),
        BEGIN_LIST * 2,
        commit("five"),
        [("r", "invoke", "list", 7), *end_list(1)],
    ],
)
def test_malformed_history_is_rejected(events):
    with pytest.raises(InvalidRequest, match=r"event \d of the commit history is invalid"):
        check(events)
