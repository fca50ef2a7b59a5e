"""Broker registrations and liveness."""

import msgspec
import pytest

from tidings.deployment.liveness import Life, Liveness
from tidings.deployment.registrations import (
    BROKERS_MAX,
    Registration,
    decode_brokers,
    encode_brokers,
    registered,
)
from tidings.errors import Corrupt, Unavailable


def broker(node_id: int, beat: int = 0, incarnation: str = "a") -> Registration:
    return Registration(node_id, incarnation, "host", 9092, "host", 9093, None, beat)


def test_registrations_survive_an_encoding_round_trip() -> None:
    assert decode_brokers(None) == []
    assert decode_brokers(encode_brokers([broker(2), broker(1)])) == [broker(1), broker(2)]


def test_unknown_registration_fields_survive_a_rewrite_by_another_broker() -> None:
    (fields,) = msgspec.msgpack.decode(encode_brokers([broker(1)]))
    cell = msgspec.msgpack.encode([[*fields, "later", {"field": 7}]])
    changed = encode_brokers([*decode_brokers(cell), broker(2, beat=5)], cell)
    assert msgspec.msgpack.decode(changed)[0] == [*fields, "later", {"field": 7}]
    assert decode_brokers(changed) == [broker(1), broker(2, beat=5)]


def test_registration_has_the_flag_that_version_0_7_requires_of_its_peers() -> None:
    (fields,) = msgspec.msgpack.decode(encode_brokers([broker(1)]))
    assert fields[15] is True


@pytest.mark.parametrize("cell", [b"", b"\xc1", b"\x91\x01", msgspec.msgpack.encode({"a": 1})])
def test_undecodable_registrations_raise_corrupt(cell: bytes) -> None:
    with pytest.raises(Corrupt, match="brokers"):
        decode_brokers(cell)


def test_registration_replaces_the_previous_incarnation() -> None:
    registrations = registered([broker(1), broker(2)], broker(1, incarnation="b"))
    assert registrations == [broker(2), broker(1, incarnation="b")]


def test_registration_fails_above_the_broker_limit() -> None:
    full = [broker(node_id) for node_id in range(BROKERS_MAX)]
    assert len(registered(full, broker(0, beat=1))) == BROKERS_MAX
    with pytest.raises(Unavailable, match="maximum of 1000 brokers"):
        registered(full, broker(BROKERS_MAX))


def lives(liveness: Liveness, timeout_s: float, *, needs_writes: bool = False) -> list[Life]:
    return [liveness.judge(node_id, timeout_s, needs_writes=needs_writes) for node_id in (1, 2)]


def test_silence_is_measured_from_the_last_heartbeat_change() -> None:
    liveness = Liveness(0, gap_s_max=10)
    liveness.note([broker(1), broker(2)], 0)
    liveness.note([broker(1), broker(2, beat=1)], 5)
    liveness.note([broker(1), broker(2, beat=1)], 7, can_write=False)
    assert lives(liveness, 7) == [Life.UNKNOWN, Life.ALIVE]
    assert lives(liveness, 6) == [Life.DEAD, Life.ALIVE]
    assert lives(liveness, 1) == [Life.DEAD, Life.DEAD]
    assert lives(liveness, 1, needs_writes=True) == [Life.DEAD, Life.ALIVE]
    liveness.note_linked(2)
    assert lives(liveness, 1) == [Life.DEAD, Life.ALIVE]
    liveness.note([broker(1, incarnation="b")], 8)
    assert lives(liveness, 1) == [Life.ALIVE, Life.DEAD]


def test_outage_of_the_observer_is_not_silence() -> None:
    liveness = Liveness(0, gap_s_max=2)
    for now_s, beat in ((0, 0), (1, 1), (100, 1)):
        liveness.note([broker(1, beat)], now_s)
    assert liveness.judge(1, 3) is Life.ALIVE


def test_silence_is_reset_when_a_broker_registers_again() -> None:
    liveness = Liveness(0, gap_s_max=2)
    for now_s, brokers in enumerate(([broker(1)], [], [broker(1)])):
        liveness.note(brokers, now_s)
    assert liveness.judge(1, 0) is Life.ALIVE


def test_late_heartbeats_do_not_revive_a_dead_broker() -> None:
    liveness = Liveness(0, gap_s_max=2)
    liveness.note([broker(1, beat=5), broker(2, beat=5)], 0)
    for node_id in (1, 2):
        liveness.note_ended(node_id)
    # The store applied the last heartbeats late, so they are read after the broker's exit.
    for beat in (7, 8, 8):
        liveness.note([broker(1, beat=beat), broker(2, beat=beat)], 0)
        assert lives(liveness, 1) == [Life.UNKNOWN, Life.UNKNOWN]
    # Broker 1 keeps sending heartbeats, so it is alive. Broker 2 has restarted.
    liveness.note([broker(1, beat=10), broker(2, beat=0, incarnation="b")], 0)
    assert lives(liveness, 1) == [Life.ALIVE, Life.ALIVE]
