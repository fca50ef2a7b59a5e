"""The requests of `tidings erase`, which Kafka's protocol lacks.

They use a config resource type that Kafka does not have, so other brokers refuse them.

    IncrementalAlterConfigs   requests a pass, and changes no config
    DescribeConfigs           returns a config whose value is an `ErasureStatus` in JSON. The
                              resource name is the number of a request, or empty for the newest

Once the pass has ended, a further config follows for each topic whose table may keep rows that the
topic has lost. Its value is the name of the topic. One value would be too short for all names.
"""

from typing import Literal

import msgspec

ERASURE_RESOURCE = 100

WAITING, ENDED = "waiting", "ended"
"""The stages before and after those of a pass."""

type StoreKind = Literal["postgres", "etcd", "bucket"]


class KeptInTopic(msgspec.Struct, frozen=True):
    """What a pass has to leave in a topic. Times are 0 if nothing is kept."""

    values_until_ms: int
    keys_until_ms: int
    has_open_transaction: bool
    has_lagging_table: bool
    has_opaque_batch: bool = False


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
    covers_cut_batches: bool = False
    """Whether deleted records have also left the batches that have live ones."""
    store_kinds: list[StoreKind] | None = None
    """The servers that hold the data. A broker of 0.7.0 reports neither these, nor what follows."""
    orphans_until_ms: int = 0
    """Blobs that no entry refers to may exist until then; 0 if there can be none."""
    has_deleted_tables: bool = False
    """Whether the files of a deleted topic's table wait for their deletion."""
    tables: list[str] = []
    """Filled by the client, from the further configs."""
