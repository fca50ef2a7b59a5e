"""Generates a cluster's fault schedule from a seed.

Faults come in bursts of up to three, each followed by a quiet period in which the cluster must
recover. Only faults of different scopes overlap, so healing one fault cannot heal another.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random

KILL_BROKERS = "kill brokers"
PAUSE_BROKERS = "pause brokers"
STOP_BROKERS = "stop brokers"
CUT_BROKERS = "cut brokers from each other"
CUT_CLIENTS = "cut brokers from clients"
CUT_ORDER = "cut brokers from the order store"
CUT_BLOBS = "cut brokers from the blob store"
SHIFT_CLOCKS = "shift clocks of brokers"
KILL_ORDER = "kill the order store's leader"
PAUSE_ORDER = "pause the order store's leader"
ISOLATE_ORDER = "cut the order store's leader from all others"
KILL_BLOBS = "kill the blob store"
PAUSE_BLOBS = "pause the blob store"
HANG_PUTS = "let requests to the blob store hang"
SLOW_BLOBS = "slow down the blob store"
KILL_ZONE = "kill a zone"

_SCOPES = {
    KILL_ZONE: "processes",
    KILL_BROKERS: "processes",
    PAUSE_BROKERS: "processes",
    STOP_BROKERS: "processes",
    CUT_BROKERS: "between brokers",
    CUT_CLIENTS: "to clients",
    CUT_ORDER: "to the order store",
    CUT_BLOBS: "to the blob store",
    SHIFT_CLOCKS: "clocks",
    KILL_ORDER: "order store",
    PAUSE_ORDER: "order store",
    # This fault includes the links of CUT_ORDER, so the two must not overlap.
    ISOLATE_ORDER: "to the order store",
    KILL_BLOBS: "blob store",
    PAUSE_BLOBS: "blob store",
    HANG_PUTS: "blob requests",
    SLOW_BLOBS: "blob requests",
}

KINDS = tuple(kind for kind in _SCOPES if kind != KILL_ZONE)

SINGLE_STORE_KINDS = tuple(
    kind
    for kind in KINDS
    if kind not in (ISOLATE_ORDER, CUT_BLOBS, KILL_BLOBS, PAUSE_BLOBS, HANG_PUTS, SLOW_BLOBS)
)
"""The faults that apply when a single server stores both order and blobs."""

UPLOAD_KINDS = (HANG_PUTS, SLOW_BLOBS, SLOW_BLOBS, PAUSE_BLOBS, KILL_BROKERS)
"""The faults that keep batches waiting in a broker, but delay no request on its way there."""

ZONE_KINDS = (KILL_ZONE, KILL_ZONE, CUT_BROKERS)
"""The faults of a cluster in three zones."""

FAULT_S = (1.0, 12.0)
"""The range of fault durations, which spans the session timeouts of members and brokers."""

REST_S = (4.0, 8.0)
LONG_REST_S = 15.0
"""A longer quiet period after every `LONG_REST_EVERY` bursts, so that sessions can expire."""
LONG_REST_EVERY = 4

SHIFT_S_MAX = 600
"""The maximum clock skew. An S3 server rejects clients with a skew of 15 minutes."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault and its duration."""

    kind: str
    begin_s: float
    """Seconds since the start of the plan."""
    end_s: float
    brokers: tuple[int, ...]
    """The numbers of the affected brokers; empty for a store fault."""
    one_way: bool = False
    """Whether only the packets that these brokers send are dropped."""
    shift_s: int = 0
    """The clock skew."""


def plan(
    rng: Random, duration_s: float, broker_count: int, kinds: Sequence[str] = KINDS
) -> list[Fault]:
    """Generate the faults of a run in start order, with all kinds about equally frequent."""
    faults: list[Fault] = []
    kind_sequence = _shuffled_forever(rng, kinds)
    begin_s = rng.uniform(*REST_S)
    burst_number = 0
    while begin_s < duration_s:
        burst_number += 1
        burst = _burst(rng, begin_s, broker_count, kind_sequence)
        faults += burst
        end_s = max(fault.end_s for fault in burst)
        is_long = burst_number % LONG_REST_EVERY == 0
        begin_s = end_s + (LONG_REST_S if is_long else rng.uniform(*REST_S))
    return sorted(faults, key=lambda fault: fault.begin_s)


def _shuffled_forever(rng: Random, kinds: Sequence[str]) -> Iterator[str]:
    """Yield all kinds in random order, repeatedly."""
    while True:
        yield from rng.sample(kinds, len(kinds))


def _burst(
    rng: Random, begin_s: float, broker_count: int, kind_sequence: Iterator[str]
) -> list[Fault]:
    faults: list[Fault] = []
    for _ in range(rng.choices([1, 2, 3], [5, 3, 2])[0]):
        kind = next(kind_sequence)
        earliest_s = max(
            (fault.end_s for fault in faults if _SCOPES[fault.kind] == _SCOPES[kind]),
            default=begin_s,
        )
        fault_begin_s = earliest_s + rng.uniform(0, 3)
        faults.append(_fault(rng, kind, fault_begin_s, broker_count))
    return faults


def _fault(rng: Random, kind: str, begin_s: float, broker_count: int) -> Fault:
    if kind == KILL_ZONE:
        return Fault(kind, begin_s, begin_s + rng.uniform(*FAULT_S), (rng.randrange(broker_count),))
    return Fault(
        kind=kind,
        begin_s=begin_s,
        end_s=begin_s + rng.uniform(*FAULT_S),
        brokers=_brokers(rng, broker_count) if kind.endswith(_BROKER_KINDS) else (),
        one_way=kind in (CUT_BROKERS, CUT_ORDER, CUT_BLOBS) and rng.random() < 0.25,
        shift_s=rng.randint(-SHIFT_S_MAX, SHIFT_S_MAX) if kind == SHIFT_CLOCKS else 0,
    )


_BROKER_KINDS = tuple(kind for kind in KINDS if "brokers" in kind)


def _brokers(rng: Random, broker_count: int) -> tuple[int, ...]:
    """Choose the affected brokers: usually one, sometimes all but one, or all."""
    count = rng.choices([1, max(1, broker_count - 1), broker_count], [6, 2, 2])[0]
    return tuple(sorted(rng.sample(range(broker_count), count)))
