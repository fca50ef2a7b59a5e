"""A short run of `make chaos`, and tests of its history checks."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.programs.chaos.copies import copy_errors
from tests.programs.chaos.history import NEMESIS, RESEND, Recorder
from tests.programs.chaos.judge import BLOCKED, judge
from tests.programs.chaos.load import Load
from tests.programs.chaos.run import Chaos, Settings
from tidings.challenge.checker.history import load_history
from tidings.types import Json

EventRow = tuple[str, int | str, str, Json]


@pytest.mark.guarantee(name="no-loss")
@pytest.mark.guarantee(name="stored-once")
@pytest.mark.guarantee(name="committed-offsets")
@pytest.mark.extended
@pytest.mark.real
def test_no_loss_or_duplicate_after_five_kills(tmp_path: Path) -> None:
    output: list[str] = []
    settings = Settings(
        kills=5,
        folder=tmp_path,
        load=Load(seed=1, rate=40, producers=1),
        uptime_s=0.5,
        small_pages=True,
    )
    judgement = Chaos(settings, output.append).run()
    assert judgement.is_valid, "\n".join(output)
    assert judgement.verdict.tallies["send"].ok > 20
    assert sum(event.value for event in judgement.history if event.f == "copied") > 10
    assert load_history(tmp_path / "history.jsonl.gz") == judgement.history


@pytest.mark.parametrize(
    ("copies", "expected_text"),
    [([0, 1], ""), ([0], "is 1"), ([0, 0, 1], "is 1"), ([0, 1, 2], "is 2")],
)
def test_copy_check_reports_missing_duplicate_and_extra_copies(
    copies: list[int], expected_text: str
) -> None:
    errors = copy_errors({0: [0], 1: copies}, {0: 1, 1: 2})
    assert [text.partition(":")[0] for text in errors] == (["copies"] if expected_text else [])
    assert all(expected_text in text for text in errors)


def violations(events: Sequence[EventRow]) -> list[str]:
    """Return the kind of each violation in a history."""
    recorder = Recorder(now_ns=lambda: 0)
    for type_, process, f, value in events:
        assert type_ in ("invoke", "ok", "fail", "info")
        recorder.record_event(type_, process, f, value)  # type: ignore[arg-type]  # not narrowed
    judgement = judge(recorder.events())
    return [*judgement.verdict.bad, *(text.partition(":")[0] for text in judgement.violations)]


def sent(process: int, key: str, message: int, offset: int | None) -> list[EventRow]:
    return [
        ("invoke", process, "send", [["send", key, message]]),
        ("ok", process, "send", [["send", key, [offset, message]]]),
    ]


def polled(process: int, key: str, *records: tuple[int, int]) -> list[EventRow]:
    return [
        ("invoke", process, "poll", [["poll"]]),
        ("ok", process, "poll", [["poll", {key: [list(record) for record in records]}]]),
    ]


def killed() -> EventRow:
    return ("info", NEMESIS, "kill", "under load")


def committed(process: int, key: str, offset: int, outcome: str = "ok") -> list[EventRow]:
    return [
        ("invoke", process, "commit", {key: offset}),
        (outcome, process, "commit", {key: offset}),
    ]


def fetched(process: int, key: str, offset: int) -> list[EventRow]:
    return [
        ("invoke", process, "committed", {key: 0}),
        ("ok", process, "committed", {key: offset}),
    ]


def subscribed(process: int, key: str) -> list[EventRow]:
    return [("invoke", process, "subscribe", [key]), ("ok", process, "subscribe", [key])]


SENT = [line for message in range(3) for line in sent(message, "once/0", message, message)]


def test_judge_accepts_a_correct_history() -> None:
    read = subscribed(7, "once/0") + polled(7, "once/0", (0, 0), (1, 1), (2, 2))
    resumed = subscribed(8, "once/0") + polled(8, "once/0", (2, 2))
    commits = committed(7, "once/0", 2) + fetched(9, "once/0", 2)
    assert violations([*SENT, *read, *commits, *resumed, killed()]) == []


def test_judge_reports_a_missing_acknowledged_record() -> None:
    assert violations([*SENT, *polled(7, "once/0", (0, 0), (2, 2))]) == [
        "int-poll-skip",
        "lost-write",
        "unseen",
    ]


@pytest.mark.parametrize("is_stored", [True, False])
def test_judge_requires_record_acknowledged_without_offset_to_be_stored(is_stored: bool) -> None:
    key = "once/0"
    poll = polled(7, key, (0, 5)) if is_stored else []
    kinds = violations([*sent(1, key, 5, None), *poll])
    assert (kinds == []) if is_stored else ("lost" in kinds)


def test_judge_reports_a_wrong_offset_in_a_delivery_report() -> None:
    key = "retrying/0"
    events = [*sent(1, key, 5, 1), *sent(2, key, 6, 0), *polled(7, key, (0, 5), (1, 6))]
    assert violations(events).count("reported offset") == 2


def test_judge_reports_a_reused_offset() -> None:
    overwrite = [*sent(4, "once/0", 9, 2), *polled(7, "once/0", (0, 0), (1, 1), (2, 9))]
    assert "inconsistent-offsets" in violations([*SENT, *overwrite])


@pytest.mark.parametrize("topic", ["idempotent/0", "once/0"])
def test_judge_reports_a_duplicate_with_idempotence_or_without_retries(topic: str) -> None:
    begin, end = sent(1, topic, 5, 1)
    events = [begin, killed(), end, *polled(7, topic, (0, 5), (1, 5))]
    assert "duplicate" in violations(events)


@pytest.mark.parametrize(
    ("key", "position", "is_valid"),
    [("once/0", 1, True), ("once/1", 1, False), ("once/0", 0, False), ("once/0", 2, False)],
    ids=["in flight", "other partition", "before", "after"],
)
def test_judge_accepts_a_duplicate_without_retries_only_after_a_resend(key, position, is_valid):
    events = [*sent(1, "once/0", 5, 1), *polled(7, "once/0", (0, 5), (1, 5))]
    events.insert(position, ("info", NEMESIS, RESEND, key))
    assert (violations(events) == []) is is_valid


def test_resend_explains_no_duplicate_in_another_topic() -> None:
    begin, end = sent(1, "retrying/0", 5, 1)
    events = [begin, ("info", NEMESIS, RESEND, "once/0"), end]
    assert violations([*events, *polled(7, "retrying/0", (0, 5), (1, 5))]) == ["duplicates"]


def test_judge_accepts_a_duplicate_explained_by_a_kill() -> None:
    begin, end = sent(1, "retrying/0", 5, 1)
    assert violations([begin, killed(), end, *polled(7, "retrying/0", (0, 5), (1, 5))]) == []


def test_judge_reports_a_duplicate_without_a_kill() -> None:
    events = [*sent(1, "retrying/0", 5, 1), killed(), *polled(7, "retrying/0", (0, 5), (1, 5))]
    assert violations(events) == ["duplicates"]


def test_judge_reports_different_records_at_the_same_offset() -> None:
    begin, end = sent(1, "retrying/0", 5, 1)
    polls = [*polled(7, "retrying/0", (0, 5), (1, 5)), *polled(8, "retrying/0", (0, 6), (1, 5))]
    events = [*sent(2, "retrying/0", 6, 2), begin, killed(), end, *polls]
    assert "inconsistent-offsets" in violations(events)


@pytest.mark.parametrize("topic", ["idempotent/0", "retrying/0"])
def test_judge_reports_an_unacknowledged_send_with_unlimited_retries(
    topic: str,
) -> None:
    begin, _ = sent(1, topic, 5, 1)
    assert violations([begin, ("info", 1, "send", begin[3])]) == ["unacknowledged"]
    assert violations([begin]) == ["unacknowledged"]


@pytest.mark.parametrize(("error", "is_valid"), [(BLOCKED, True), ("TimeoutException", False)])
def test_judge_accepts_only_one_error_with_unlimited_retries(error, is_valid):
    recorder, value = Recorder(now_ns=lambda: 0), [["send", "idempotent/0", 5]]
    recorder.record_event("invoke", 1, "send", value)
    recorder.record_event("info", 1, "send", value, error)
    assert judge(recorder.events()).is_valid is is_valid


def test_judge_accepts_an_unacknowledged_send_without_retries() -> None:
    begin, _ = sent(1, "once/0", 5, 1)
    assert violations([begin, ("info", 1, "send", begin[3])]) == []


def test_judge_reports_a_committed_offset_regression() -> None:
    assert violations([*committed(1, "k", 2), *fetched(2, "k", 1)]) == ["committed offset"]
    assert violations([*committed(1, "k", 2), *fetched(2, "k", 2), *fetched(3, "k", 0)]) == [
        "committed offset"
    ]


def test_judge_reports_a_fetched_offset_beyond_all_commits() -> None:
    assert violations([*committed(1, "k", 2), *fetched(2, "k", 3)]) == ["committed offset"]


def test_indeterminate_commit_may_appear_but_not_disappear() -> None:
    indeterminate = committed(1, "k", 2, "info")
    assert violations([*indeterminate, *fetched(2, "k", 0), *fetched(3, "k", 2)]) == []
    assert violations([*indeterminate, *fetched(2, "k", 2), *fetched(3, "k", 0)]) == [
        "committed offset"
    ]


@pytest.mark.parametrize("first", [1, 0])
def test_judge_reports_a_member_starting_before_the_committed_offset(first: int) -> None:
    member = subscribed(8, "once/0") + polled(8, "once/0", *((n, n) for n in range(first, 3)))
    read = polled(7, "once/0", (0, 0), (1, 1), (2, 2))
    assert violations([*SENT, *read, *committed(7, "once/0", 2), *member]) == ["committed offset"]


def test_judge_reports_a_member_starting_after_the_committed_offset() -> None:
    member = subscribed(8, "once/0") + polled(8, "once/0", (2, 2))
    read = polled(7, "once/0", (0, 0), (1, 1), (2, 2))
    assert violations([*SENT, *read, *committed(7, "once/0", 1), *member]) == ["committed offset"]


def test_judge_reports_client_errors() -> None:
    assert violations([("info", NEMESIS, "complaint", "fatal error")]) == ["complaint"]
