"""Producer state in a topic that is deleted and recreated under the same name."""

from tests.support.core.builders import A, create, fold, state_of_newest_level
from tidings.core.entry import (
    AddToTransaction,
    Append,
    DeleteTopic,
    EndTransaction,
    Inline,
    InTransaction,
    ProducerStamp,
    RegisterProducer,
)
from tidings.core.results import Placed
from tidings.types import Offset

CLAIM = InTransaction("t", 0, 0)
ADD = AddToTransaction(InTransaction("t", 0, 0, joins=True), [A])
COMMIT = EndTransaction("t", 0, 0, is_commit=True, marker=Inline(b"marker"))


def record(sequence: int) -> Append:
    return Append(A, 1, Inline(b"x"), ProducerStamp(0, 0, sequence), transaction=CLAIM)


def test_marker_in_a_recreated_topic_does_not_reset_the_sequence() -> None:
    state = state_of_newest_level()
    fold(state, create("a"), RegisterProducer("t", 60_000), ADD, record(0))
    fold(state, DeleteTopic("a"), create("a"), COMMIT, ADD)
    assert fold(state, record(1)) == [Placed(Offset(1))]
