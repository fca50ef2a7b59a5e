"""The fold of appends, which must be the same whether it is compiled or interpreted."""

from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.core.builders import A, B, batch, create, fold, topic_id_of
from tests.support.forms import agreed, each_form
from tidings.core.entry import (
    ANY_TOPIC,
    Append,
    CreatePartitions,
    DeleteTopic,
    Entry,
    InBlob,
    Inline,
    ProducerStamp,
)
from tidings.core.fold import appends
from tidings.core.fold.contents import INVALID, UNKNOWN
from tidings.core.levels import FIRST_LEVEL, NEWEST_LEVEL
from tidings.core.pages import IN_PLACE, IN_SEGMENTS
from tidings.core.results import Placed
from tidings.core.state import State
from tidings.types import TopicPartition

INLINE = Inline(b"")


def idempotent_append(producer_id, epoch, base_sequence):
    return Append(A, 1, INLINE, ProducerStamp(producer_id, epoch, base_sequence))


def folded(form, *submissions, level=NEWEST_LEVEL, page_format=IN_PLACE, ms=0):
    """Return a state with the topics a and b, and the results of these lists of operations."""
    state = State(page_format)
    state.apply(state.next_slot, Entry("n0/1", 0, [], level))
    fold(state, create("a"), create("b", 2))
    with mock.patch("tidings.core.state.append_consecutive", form.append_consecutive):
        return state, [result for ops in submissions for result in fold(state, *ops, ms=ms)]


@each_form("form", appends)
@pytest.mark.parametrize(
    "append",
    [
        Append(A, 1, INLINE),
        Append(A, 2**31 - 1, INLINE),
        Append(A, 1, InBlob("", 0, 0)),
        Append(A, 1, InBlob("", 2**63 - 1, 2**31 - 1)),
        Append(A, 1, INLINE, max_timestamp_ms=2**63 - 1),
        idempotent_append(0, 0, 0),
        idempotent_append(2**63 - 1, 2**15 - 1, 2**31 - 1),
    ],
    ids=repr,
)
def test_append_within_its_limits_is_accepted(form, append):
    assert folded(form, [append])[1] == [Placed(0)]


@each_form("form", appends)
@pytest.mark.parametrize(
    "append",
    [
        *(Append(A, count, INLINE) for count in (0, -1, 2**31, 2**64 - 1)),
        *(Append(A, 1, InBlob("", *span)) for span in ((-1, 0), (0, -1), (0, 2**31))),
        *(Append(A, 1, INLINE, max_timestamp_ms=time_ms) for time_ms in (-2, 2**63)),
        *(Append(A, 1, INLINE, expected_offset=offset) for offset in (-2, 2**63)),
        *(idempotent_append(producer_id, 0, 0) for producer_id in (-1, 2**63)),
        *(idempotent_append(0, epoch, 0) for epoch in (-1, 2**15, 2**63)),
        *(idempotent_append(0, 0, sequence) for sequence in (-1, 2**31, 2**63)),
    ],
    ids=repr,
)
def test_append_beyond_its_limits_is_rejected(form, append):
    state, results = folded(form, [append])
    assert results == [INVALID]
    assert not state.index_size


@each_form("form", appends)
def test_each_append_of_a_submission_is_checked_against_its_own_topic(form):
    second = TopicPartition("a", 1)
    of_other_id = Append(A, 1, INLINE, topic_id=topic_id_of("b"))
    operations = [batch(A), of_other_id, batch(TopicPartition("b", 1)), batch(second), batch(A)]
    assert folded(form, operations)[1] == [Placed(0), UNKNOWN, Placed(0), UNKNOWN, Placed(1)]


@each_form("form", appends)
def test_append_sees_the_topic_changes_earlier_in_its_submission(form):
    second = batch(TopicPartition("a", 1))
    _, results = folded(form, [second, CreatePartitions("a", 2), second, DeleteTopic("a"), second])
    assert results[::2] == [UNKNOWN, Placed(0), UNKNOWN]


def mostly(usual):
    """Return a strategy for integers: the usual ones, or the ends of a stored number's range."""
    extremes = st.sampled_from([-(2**63), -2, 2**31 - 1, 2**31, 2**63 - 1, 2**63, 2**64 - 1])
    return st.sampled_from([st.sampled_from(usual)] * 9 + [extremes]).flatmap(lambda each: each)


APPENDS = st.builds(
    Append,
    st.builds(TopicPartition, st.sampled_from([A.topic, B.topic, B.topic, "c"]), mostly([0, 1])),
    mostly([1, 2]),
    st.just(Inline(b"data")) | st.builds(InBlob, st.just(""), mostly([0]), mostly([5])),
    st.none() | st.builds(ProducerStamp, mostly([7]), mostly([0, 1]), mostly([0, 1, 2])),
    mostly([-1, 5]),
    st.sampled_from([ANY_TOPIC, ANY_TOPIC, topic_id_of("b")]),
    st.none(),
    mostly([-1, -1, -1, 1]),
)


@given(
    st.lists(APPENDS, max_size=30),
    st.integers(FIRST_LEVEL, NEWEST_LEVEL),
    st.sampled_from([IN_PLACE, IN_SEGMENTS]),
    mostly([1000]),
)
def test_both_forms_fold_appends_alike_whether_together_or_alone(operations, level, pages, ms):
    def outcome(form, submissions):
        state, results = folded(form, *submissions, level=level, page_format=pages, ms=ms)
        partitions = {
            name: (
                (partition.end_offset, partition.end_bytes, partition.highest_ms),
                [(entry.base_offset, entry.end_bytes) for entry in partition.entries],
                repr(partition.producers.known),
            )
            for name, partition in state.partitions.items()
        }
        counts = state.index_size, state.open_stored_bytes, state.open_inline_bytes
        return results, partitions, counts, list(state.touched)

    together = agreed(appends, lambda form: outcome(form, [operations]))
    assert together == agreed(appends, lambda form: outcome(form, [[one] for one in operations]))
