"""The account of a load: its position leaves out exactly the records that were sent."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import astuple

from tidings.client.loading.account import Account
from tidings.client.loading.resume_point import ResumePoint, read_position
from tidings.client.loading.source_offsets import IN_DOUBT, NOT_SENT, REFUSED, SENT, Source
from tidings.errors import InvalidRequest

SOURCES = st.builds(
    Source, st.sampled_from(["a", "b c=,"]), st.integers(0, 1), st.integers(0, 40), st.just(7)
)


def account_after(position: str, offsets) -> tuple[Account, list[int]]:
    account = Account(read_position(position))
    return account, [offset for offset in offsets if account.is_new(Source("", 0, offset))]


@given(st.sets(SOURCES), st.data())
def test_runs_that_fail_anywhere_send_each_record_once_while_the_source_changes(sources, data):
    sent, position = set(), ""
    for visible in (10, 20, 30, 41):
        # Retention deletes old records, and new ones arrive.
        start = data.draw(st.integers(0, 5))
        sources = {source for source in sources if source.offset >= start or source not in sent}
        records = [source for source in sorted(sources, key=astuple) if source.offset < visible]
        account = Account(read_position(position) if position else None)
        for source in records[: data.draw(st.integers(0, 100))]:
            assert account.is_new(source) == (source not in sent)
            if source not in sent:
                outcome = data.draw(st.sampled_from([SENT, SENT, IN_DOUBT, REFUSED, NOT_SENT]))
                account.note(source, outcome)
                sent |= {source} if outcome == SENT else set()
        account.note_rest(records)
        position = account.offsets(SENT).text()
        unsent = {(s.topic, s.partition): s.offset for s in reversed(records) if s not in sent}
        assert (read_position(position).required if position else {}) == unsent


def test_position_and_lines_stay_short_for_a_filtered_input():
    account = Account()
    for offset in range(3, 3000, 3):
        account.is_new(source := Source("", 2, offset))
        account.note(source, IN_DOUBT if offset == 300 else SENT)
    assert account.offsets(SENT).text() == "2:3-297/99+303-2997/899:next=300"
    assert list(account.lines()) == [
        "Partition 2, offsets 3 to 297, 303 to 2997: 998 records sent",
        "Partition 2, offset 300: 1 record possibly sent",
    ]


def test_wider_selection_is_refused_only_among_offsets_that_were_filtered():
    assert account_after("0:2-4", range(8))[1] == [0, 1, 5, 6, 7]
    with pytest.raises(InvalidRequest, match="only 2 of the offsets 2 to 4 were sent"):
        account_after("0:2-4/2", range(8))


def test_narrower_selection_is_reported_only_among_offsets_that_were_filtered():
    assert list(account_after("0:2-4", [3])[0].warnings()) == []
    (warning,) = account_after("0:2-4/2", [3])[0].warnings()
    assert "partition 0, offsets 2 to 4" in warning


@pytest.mark.parametrize("second", [None, Source("", 0, 7), Source("named", 0, 8)])
def test_offsets_are_refused_for_an_input_that_they_cannot_describe(second):
    account, _ = account_after("0:0-5", [7])
    with pytest.raises(InvalidRequest, match="--resume-at"):
        account.is_new(second)
    assert account.offsets(SENT).text() == "0:0-5"


def test_position_counts_the_records_of_each_partition():
    assert read_position("31") == ResumePoint(31)
    point = ResumePoint(12, {2: [range(1, 13)], "keyless": [range(1, 15)]}, "fnv1a/3")
    assert read_position("12,2:13,keyless:15,fnv1a/3") == point


@pytest.mark.parametrize("text", ["12,20-29,40-49", "12,2:15,keyless:20-29,50-59,fnv1a/3"])
def test_position_with_later_spans_is_printed_as_it_was_read(text):
    assert str(read_position(text)) == text


def test_position_moves_over_the_spans_that_it_reaches():
    point = read_position("12,20-29,40-49")
    assert [n for n in range(11, 52) if not point.is_stored(n, 0)] == [
        *range(12, 20),
        *range(30, 40),
        50,
        51,
    ]
    assert str(point.moved(20)) == "30,40-49"
    assert str(point.moved(15, [("all", range(30, 40))])) == "15,20-49"


def test_position_by_partition_without_its_partitioner_is_refused():
    with pytest.raises(InvalidRequest, match="as in 12,2:13,murmur2_random/3"):
        read_position("12,2:13")


@pytest.mark.parametrize(
    "text",
    ["", "0", "0:", "0:5-4", "0:1-2/3", "0:1-5+5", "0:1,", "a:1", "0:next=", "0:1@12-", "0:@-"],
)
def test_invalid_position_is_refused(text):
    with pytest.raises(InvalidRequest, match="position"):
        read_position(text)
