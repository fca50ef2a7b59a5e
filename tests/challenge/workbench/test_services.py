from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tidings.challenge.workbench.services import (
    Body,
    LinKV,
    LinTSO,
    LwwKV,
    SeqKV,
    Service,
    UnsupportedRequest,
)

STATES_MAX = 32


def read(key: Any) -> Body:
    return {"type": "read", "key": key}


def write(key: Any, value: Any) -> Body:
    return {"type": "write", "key": key, "value": value}


def cas(key: Any, old: Any, new: Any, **fields: Any) -> Body:
    return {"type": "cas", "key": key, "from": old, "to": new, **fields}


def error_code(reply: Body) -> int:
    assert reply["type"] == "error", reply
    assert isinstance(reply["text"], str)
    return int(reply["code"])


def seq_kv(seed: int = 0, states_max: int = STATES_MAX) -> SeqKV:
    return SeqKV(Random(seed), states_max)


SERVICES = [LinKV, seq_kv, lambda: LwwKV(Random(0))]


# Single-client semantics that all stores share.


@pytest.mark.parametrize("create_service", [LinKV, seq_kv])
def test_kv_client_reads_its_own_write(create_service: Any) -> None:
    service = create_service()
    assert service.handle("n0", write("k", [1])) == {"type": "write_ok"}
    assert service.handle("n0", read("k")) == {"type": "read_ok", "value": [1]}


@pytest.mark.parametrize("create_service", SERVICES)
def test_kv_missing_key_is_error_20(create_service: Any) -> None:
    assert error_code(create_service().handle("n0", read("k"))) == 20
    assert error_code(create_service().handle("n0", cas("k", 1, 2))) == 20


@pytest.mark.parametrize("create_service", [LinKV, seq_kv])
def test_kv_cas_succeeds_only_with_expected_value(create_service: Any) -> None:
    service = create_service()
    service.handle("n0", write("k", 1))
    assert service.handle("n0", cas("k", 1, 2)) == {"type": "cas_ok"}
    reply = service.handle("n0", cas("k", 1, 3))
    assert error_code(reply) == 22
    assert reply["text"] == "current value 2 is not 1"
    assert service.handle("n0", read("k"))["value"] == 2


@pytest.mark.parametrize("create_service", [LinKV, seq_kv])
def test_cas_with_create_flag_creates_missing_key(create_service: Any) -> None:
    service = create_service()
    created = service.handle("n0", cas("k", "anything", 2, create_if_not_exists=True))
    assert created == {"type": "cas_ok"}
    assert service.handle("n0", read("k"))["value"] == 2
    second_reply = service.handle("n0", cas("k", "anything", 3, create_if_not_exists=True))
    assert error_code(second_reply) == 22


def test_lww_kv_cas_never_creates() -> None:
    service = LwwKV(Random(0))
    assert error_code(service.handle("n0", cas("k", None, 2, create_if_not_exists=True))) == 20


@pytest.mark.parametrize("create_service", [LinKV, seq_kv])
def test_kv_null_is_a_value(create_service: Any) -> None:
    service = create_service()
    service.handle("n0", write("k", None))
    assert service.handle("n0", read("k")) == {"type": "read_ok", "value": None}
    assert service.handle("n0", cas("k", None, 1)) == {"type": "cas_ok"}


@pytest.mark.parametrize(
    ("stored", "expected"),
    [(1, True), (0, False), (1, 1.0), ([1], [True]), ({"a": 1}, {"a": 1.0}), ("1", 1), (None, 0)],
)
def test_values_of_different_types_are_unequal(stored: Any, expected: Any) -> None:
    service = LinKV()
    service.handle("n0", write("k", stored))
    assert error_code(service.handle("n0", cas("k", expected, "new"))) == 22
    assert service.handle("n0", cas("k", stored, "new")) == {"type": "cas_ok"}


def test_object_equality_ignores_key_order() -> None:
    service = LinKV()
    service.handle("n0", write({"a": 1, "b": [2]}, {"x": 1, "y": 2}))
    assert service.handle("n0", read({"b": [2], "a": 1}))["value"] == {"x": 1, "y": 2}
    swapped = cas({"a": 1, "b": [2]}, {"y": 2, "x": 1}, 0)
    assert service.handle("n0", swapped) == {"type": "cas_ok"}


def test_distinct_keys_do_not_collide() -> None:
    service = LinKV()
    keys: list[Any] = [1, 1.0, True, "1", None, "null", [1], "[1]", "\0001", "\0", {}, [], ""]
    for index, key in enumerate(keys):
        service.handle("n0", write(key, index))
    assert [service.handle("n0", read(key))["value"] for key in keys] == list(range(len(keys)))


@pytest.mark.parametrize("create_service", SERVICES)
@pytest.mark.parametrize("body", [{"type": "append", "key": "k"}, {"type": ["read"]}, {"key": "k"}])
def test_kv_unknown_request_type_is_unsupported(create_service: Any, body: Body) -> None:
    with pytest.raises(UnsupportedRequest):
        create_service().handle("n0", body)


def test_kv_missing_field_is_null() -> None:
    service = LinKV()
    assert service.handle("n0", {"type": "write"}) == {"type": "write_ok"}
    assert service.handle("n0", {"type": "cas", "to": 1}) == {"type": "cas_ok"}
    assert service.handle("n0", read(None)) == {"type": "read_ok", "value": 1}


@pytest.mark.parametrize(("flag", "creates"), [(0, True), ("no", True), (None, False)])
def test_kv_create_flag_is_true_unless_null_or_false(flag: Any, creates: bool) -> None:
    reply = LinKV().handle("n0", cas("k", 1, 2, create_if_not_exists=flag))
    assert (reply["type"] == "cas_ok") == creates


def test_kv_cas_error_text_matches_maelstrom() -> None:
    service = LinKV()
    service.handle("n0", write("k", [1, 'x\n"é', None, True, 1.5, {"a": 1, "b": []}]))
    text = 'current value [1 "x\\n\\"é" nil true 1.5 {"a" 1, "b" []}] is not "z"'
    assert service.handle("n0", cas("k", "z", 1))["text"] == text


def test_lin_tso_timestamps_increase() -> None:
    service = LinTSO()
    replies = [service.handle("n0", {"type": "ts"}) for _ in range(3)]
    assert [reply["ts"] for reply in replies] == [0, 1, 2]
    with pytest.raises(UnsupportedRequest):
        service.handle("n0", {"type": "read"})


# Stale reads in seq-kv.


def write_sequence(service: Service, count: int) -> None:
    for number in range(1, count + 1):
        service.handle("writer", write("k", number))


def test_seq_kv_reader_eventually_sees_the_newest_state() -> None:
    first_replies = []
    for seed in range(50):
        service = seq_kv(seed)
        write_sequence(service, 10)
        replies = [service.handle("reader", read("k")) for _ in range(100)]
        assert replies[-1] == {"type": "read_ok", "value": 10}
        first_replies.append(replies[0])
    assert any(reply.get("value") != 10 for reply in first_replies), "no first read was stale"


def test_seq_kv_stale_reads_cover_exactly_the_retained_states() -> None:
    values = set()
    for seed in range(400):
        service = seq_kv(seed)
        write_sequence(service, 40)
        values.add(service.handle("reader", read("k"))["value"])
    assert values == set(range(40 - STATES_MAX + 1, 41))


def test_seq_kv_write_refreshes_the_clients_view() -> None:
    service = seq_kv()
    write_sequence(service, 50)
    service.handle("reader", write("nonce", 1))
    assert service.handle("reader", read("k"))["value"] == 50


def test_seq_kv_cas_can_fail_on_a_stale_state() -> None:
    """The cas expects the newest value, but may run against the previous state."""
    replies = []
    for seed in range(50):
        service = seq_kv(seed, states_max=2)
        write_sequence(service, 10)
        replies.append(service.handle("reader", cas("k", 10, 11)))
    assert {error_code(reply) for reply in replies if reply["type"] == "error"} == {22}
    assert {reply["type"] for reply in replies} == {"error", "cas_ok"}


def test_seq_kv_cas_with_stale_expected_value_fails() -> None:
    service = seq_kv(states_max=2)
    write_sequence(service, 10)
    assert error_code(service.handle("reader", cas("k", 9, 99))) == 22
    assert service.handle("reader", read("k"))["value"] == 10


def test_seq_kv_no_op_write_can_be_ordered_in_the_past() -> None:
    """Maelstrom's own example: the repeated write may be ordered before the other client's."""
    values = set()
    for seed in range(50):
        service = seq_kv(seed)
        service.handle("n1", write("x", 1))
        service.handle("n2", write("x", 2))
        service.handle("n1", write("x", 1))
        service.handle("n2", write("other", 0))
        values.add(service.handle("n2", read("x"))["value"])
    assert values == {1, 2}


def test_seq_kv_discards_unreachable_versions() -> None:
    service = seq_kv()
    write_sequence(service, 1000)
    for number in range(STATES_MAX):
        service.handle("writer", write(f"other-{number}", 0))
    assert len(service._versions["k"]) == 1
    assert len(service._recent) <= STATES_MAX


class SeqModel:
    """A model of Maelstrom's seq-kv, with all past states and each client's last seen one."""

    def __init__(self, rng: Random, states_max: int) -> None:
        self.rng, self.states_max = rng, states_max
        self.states: list[dict[str, Any]] = [{}]
        self.seen: dict[str, int] = {}

    def handle(self, client: str, body: Body) -> Body:
        newest = len(self.states) - 1
        oldest = max(self.seen.get(client, 0), newest - self.states_max + 1)
        chosen = oldest + int(self.rng.random() * (newest - oldest + 1))
        after, reply = self.apply(self.states[chosen], body)
        if after != self.states[chosen]:
            after, reply = self.apply(self.states[newest], body)
            self.states.append(after)
            chosen = newest + 1
        self.seen[client] = chosen
        return reply

    def apply(self, state: dict[str, Any], body: Body) -> tuple[dict[str, Any], Body]:
        service = LinKV()
        service._values = dict(state)
        return service._values, service.handle("", body)


KEYS = st.sampled_from(["a", "b"])
VALUES = st.integers(0, 2)
REQUESTS = st.one_of(
    st.builds(read, KEYS),
    st.builds(write, KEYS, VALUES),
    st.builds(cas, KEYS, VALUES, VALUES, create_if_not_exists=st.booleans()),
)
HISTORIES = st.lists(st.tuples(st.sampled_from(["n0", "n1", "n2"]), REQUESTS), max_size=60)


@settings(max_examples=100, deadline=None)
@given(history=HISTORIES, seed=st.integers(0, 1000), states_max=st.sampled_from([2, 3, 32]))
def test_seq_kv_matches_the_model(
    history: list[tuple[str, Body]], seed: int, states_max: int
) -> None:
    service, model = seq_kv(seed, states_max), SeqModel(Random(seed), states_max)
    for client, body in history:
        assert service.handle(client, body) == model.handle(client, body)


@settings(max_examples=50, deadline=None)
@given(reads=st.lists(st.sampled_from(["r0", "r1", None]), max_size=200), seed=st.integers(0, 1000))
def test_seq_kv_reads_are_monotonic_with_bounded_staleness(
    reads: list[str | None], seed: int
) -> None:
    service = seq_kv(seed)
    written = 0
    last_seen: dict[str, int] = {}
    for reader in reads:
        if reader is None:
            written += 1
            service.handle("writer", write("k", written))
            continue
        value = service.handle(reader, read("k")).get("value", 0)
        assert value >= last_seen.get(reader, 0)
        assert written - value < STATES_MAX
        last_seen[reader] = value


# Divergence in lww-kv.


def test_lww_kv_replicas_never_converge() -> None:
    service = LwwKV(Random(1))
    service.handle("n0", write("k", 1))
    replies = [service.handle("n0", read("k"))["type"] for _ in range(200)]
    assert set(replies[100:]) == {"read_ok", "error"}
