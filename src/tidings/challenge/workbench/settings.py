"""The options of a run."""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

from tidings.types import Json


class LatencyDistribution(StrEnum):
    """The distribution of message delays around their mean."""

    CONSTANT = "constant"
    UNIFORM = "uniform"
    EXPONENTIAL = "exponential"


class Fault(StrEnum):
    """A fault that the nemesis can inject."""

    PARTITION = "partition"
    KILL = "kill"
    PAUSE = "pause"
    LOSS = "loss"
    SLOW = "slow"
    DUPLICATE = "duplicate"


class PartitionKind(StrEnum):
    """The topology of a network partition."""

    HALVES = "halves"
    BRIDGE = "bridge"
    ONE = "one"
    THIRD = "third"
    ONE_WAY = "one-way"
    RING = "ring"


DEFAULT_PARTITIONS: Final = tuple(kind for kind in PartitionKind if kind != PartitionKind.THIRD)
"""All kinds except `third`, which is equivalent to `one` in a cluster of up to six nodes."""

CLIENT_TIMEOUT_S: Final = 5.0
"""How long a client waits for one reply."""

INIT_TIMEOUT_S: Final = 10.0
"""How long a node has to reply to `init`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The options of one run. The defaults are Maelstrom's."""

    command: tuple[str, ...]
    """The node's executable and its arguments."""
    name: str = "a node"
    """The name of the command in reports."""
    store: Path
    """An existing folder for the history, the results and the nodes' logs."""
    node_count: int = 5
    node_names: tuple[str, ...] = ()
    """The names of the nodes. If empty, they are n0, n1 and so on."""
    concurrency: int = 5
    """The number of workers. Each has one operation in flight."""
    time_limit_s: float = 60.0
    """The duration of the main phase, without the recovery period and final polls."""
    rate: float = 5.0
    """The mean number of operations per second, across all workers."""
    latency_ms: float = 0.0
    """The mean delay of a message between nodes and services."""
    latency_distribution: LatencyDistribution = LatencyDistribution.CONSTANT
    faults: tuple[Fault, ...] = ()
    partition_kinds: tuple[PartitionKind, ...] = DEFAULT_PARTITIONS
    """The kinds of partition to choose from."""
    nemesis_interval_s: float = 10.0
    """The mean time from a fault's start to its stop, and from its stop to its next start."""
    max_writes_per_key: int = 16
    key_count: int = 10
    """The number of keys in use at a time."""
    txn: bool = False
    """Whether operations are transactions of several sends and polls."""
    max_txn_length: int = 4
    """Maximum number of sends and polls in a transaction."""
    availability: float | None = None
    """The fraction of all operations that must succeed for a run to be valid."""
    strict_commits: bool = False
    """Whether anomalies of committed offsets make a run invalid."""
    recovery_s: float = 10.0
    """The idle time between the last fault and the final polls."""
    final_polls_s: float = 10.0
    """The time limit of the final polls."""
    seed: int = 0
    log_stderr: bool = False
    """Whether the nodes' stderr is also copied to this process's stderr."""
    log_net_send: bool = False
    """Whether each message is shown when it is sent."""
    log_net_recv: bool = False
    """Whether each message is shown when it arrives."""

    @property
    def node_ids(self) -> tuple[str, ...]:
        """The names of the nodes."""
        return self.node_names or tuple(f"n{index}" for index in range(self.node_count))

    def as_json(self) -> dict[str, Json]:
        """Return all settings by name, for `results.json`."""
        values = ((name, getattr(self, name)) for name in self.__slots__)
        return {name: str(v) if isinstance(v, Path) else v for name, v in values}
