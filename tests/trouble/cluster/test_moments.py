"""Tests for `Moments`, which finds injection points by counting client progress."""

from types import SimpleNamespace

from tidings.core.state import State
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.trouble.cluster.moments import STEP_MAX, Moments
from tidings.trouble.wire.messages import ClientRequest

STATE = State()


def _batch(value: bytes) -> bytes:
    return encode_batch([RecordFields(0, None, value, ())], Compression.NONE)


def _produce(**batches: bytes) -> ClientRequest:
    topics = [
        SimpleNamespace(name=name, partition_data=[SimpleNamespace(index=0, records=batch)])
        for name, batch in batches.items()
    ]
    return ClientRequest("produce", 3, "shop", SimpleNamespace(topic_data=topics))


def _ranges(moments: Moments, request: ClientRequest) -> list[tuple[str, int, int]]:
    return [
        (moment.subject, moment.first, moment.last) for moment in moments.find(STATE, request, bool)
    ]


def test_produce_progress_is_counted_per_topic() -> None:
    moments = Moments()
    both = _produce(orders=_batch(b"1"), invoices=_batch(b"2"))
    assert _ranges(moments, both) == [("orders", 1, 1), ("invoices", 1, 1)]
    assert _ranges(moments, _produce(invoices=_batch(b"3"))) == [("invoices", 2, 2)]


def test_resent_records_are_not_progress() -> None:
    moments = Moments()
    first = _produce(orders=_batch(b"1"))
    assert _ranges(moments, first) == [("orders", 1, 1)]
    assert _ranges(moments, first) == []
    assert _ranges(moments, _produce(orders=_batch(b"2"))) == [("orders", 2, 2)]


def test_commit_progress_is_capped_at_step_max() -> None:
    partition = SimpleNamespace(partition_index=0, committed_offset=2**62)
    topics = [SimpleNamespace(name="orders", partitions=[partition])]
    request = ClientRequest(
        "offset_commit", 2, "shop", SimpleNamespace(group_id="billing", topics=topics)
    )
    assert _ranges(Moments(), request) == [("billing", 1, STEP_MAX)]
