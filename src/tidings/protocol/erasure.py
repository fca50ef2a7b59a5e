"""The requests of `tidings erase`, which Kafka's protocol lacks.

They use a config resource type that Kafka does not have, so other brokers refuse them.

    IncrementalAlterConfigs   requests a pass, and changes no config
    DescribeConfigs           returns one config, whose value is an `ErasureStatus` in JSON. The
                              resource name is the number of a request, or empty for the newest
"""

import msgspec

ERASURE_RESOURCE = 100

WAITING, ENDED = "waiting", "ended"
"""The stages before and after those of a pass."""


class KeptInTopic(msgspec.Struct, frozen=True):
    """What a pass has to leave in a compacted topic. Times are 0 if nothing is kept."""

    values_until_ms: int
    keys_until_ms: int
    has_open_transaction: bool
    has_lagging_table: bool


class ErasureStatus(msgspec.Struct, frozen=True):
    """The state of a requested pass."""

    request: int
    stage: str
    least_s: float
    """The time that a pass waits, mostly for the delete delay."""
    most_s: float
    """An estimate for a pass that has to copy every blob."""
    delete_delay_s: float
    done_count: int = 0
    total_count: int = 0
    started_ms: int = 0
    """Once the pass has ended without a failure, everything deleted before this time is gone."""
    failure: str = ""
    kept: dict[str, KeptInTopic] = {}
    """By topic. The empty name stands for further topics."""
