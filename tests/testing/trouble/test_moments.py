"""Which requests make progress, and how far."""

from types import SimpleNamespace as Told

from tidings.core.state import State
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.testing.trouble.moments import STEP_MAX, Asked, Moments

STATE = State()


def _batch(value: bytes) -> bytes:
    return encode_batch([RecordFields(0, None, value, ())], Compression.NONE)


def _produce(**batches: bytes) -> Asked:
    topics = [
        Told(name=name, partition_data=[Told(index=0, records=batch)])
        for name, batch in batches.items()
    ]
    return Asked("produce", "shop", Told(topic_data=topics))


def _found(moments: Moments, asked: Asked) -> list[tuple[str, int, int]]:
    return [(each.subject, each.first, each.last) for each in moments.find(STATE, asked)]


def test_request_for_several_topics_makes_progress_in_each() -> None:
    moments = Moments()
    both = _produce(orders=_batch(b"1"), invoices=_batch(b"2"))
    assert _found(moments, both) == [("orders", 1, 1), ("invoices", 1, 1)]
    assert _found(moments, _produce(invoices=_batch(b"3"))) == [("invoices", 2, 2)]


def test_records_that_are_sent_again_make_no_progress() -> None:
    moments = Moments()
    first = _produce(orders=_batch(b"1"))
    assert _found(moments, first) == [("orders", 1, 1)]
    assert _found(moments, first) == []
    assert _found(moments, _produce(orders=_batch(b"2"))) == [("orders", 2, 2)]


def test_commit_of_any_offset_covers_no_more_positions_than_can_be_passed() -> None:
    partition = Told(partition_index=0, committed_offset=2**62)
    topics = [Told(name="orders", partitions=[partition])]
    asked = Asked("offset_commit", "shop", Told(group_id="billing", topics=topics))
    assert _found(Moments(), asked) == [("billing", 1, STEP_MAX)]
