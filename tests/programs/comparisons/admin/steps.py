"""Generates admin requests. Few names are used, so that most requests meet earlier ones."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any, NamedTuple

from tests.programs.comparisons.admin.cluster import NODE_IDS
from tests.support.batch_builders import FIRST_MS, SampleRecord, batch_of

TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
TIMEOUT_MS = 30_000
PARTITIONS_MAX = 8
FOREVER = str(10**13)

CONFIGS = {
    TOPIC: {
        "retention.ms": ["-1", FOREVER, "soon"],
        "cleanup.policy": ["compact", "delete", "compact,delete"],
        "max.message.bytes": ["100", "5000"],
        "compression.type": ["gzip", "producer"],
        "min.compaction.lag.ms": ["10", "1000"],
        "max.compaction.lag.ms": ["100", FOREVER],
        "leader.replication.throttled.replicas": ["0:1", "1:2,0:1", "*"],
    },
    BROKER: {
        "log.retention.ms": ["-1", FOREVER],
        "log.cleanup.policy": ["compact", "delete"],
        "message.max.bytes": ["4000", "6000", "many"],
        "compression.type": ["lz4", "producer"],
        "max.connections": ["500", "600"],
        "leader.replication.throttled.rate": ["10000000", "20000000"],
        "log.cleaner.threads": ["1", "2"],
    },
    GROUP: {
        "consumer.session.timeout.ms": ["50000", "55000"],
        "share.auto.offset.reset": ["earliest", "latest", "never"],
    },
    CLIENT_METRICS: {"interval.ms": ["1000", "5"], "metrics": ["a", "b,c"]},
}
"""Valid and invalid values by resource type and config."""

ANY_ACL = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}


class Step(NamedTuple):
    """A request, and where it is sent; see `Cluster.send`."""

    target: int | str | tuple[str, int]
    api: str
    version: int
    values: Mapping[str, Any]


class Steps:
    """The requests of one sequence. Names end with the seed, so that sequences are independent."""

    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self.topics = [f"{name}-{seed}" for name in ("a", "b")]
        self.groups = [f"{name}-{seed}" for name in ("g", "h")]
        self.subscriptions = [f"s-{seed}"]
        self._users = ["alice", "bob"]
        kinds: list[Callable[[], Step]] = [
            self._delete_topic,
            self._create_partitions,
            self._reassign,
            self._change_replication_factor,
            self._alter_configs,
            self._alter_configs,
            self._alter_quota,
            self._create_acl,
            self._delete_acls,
            self._alter_user,
            self._commit,
            self._delete_offsets,
            self._delete_group,
            self._produce,
            self._delete_records,
        ]
        # A sequence concentrates on a few kinds, because faults need several related steps.
        self._kinds = [self._create_topic, *kinds, *self._rng.sample(kinds, 3) * 5]

    def sequence(self, count: int) -> list[Step]:
        first = [self._create_topic() for _ in range(3)]
        return first + [self._rng.choice(self._kinds)() for _ in range(count - len(first))]

    def _step(self, api: str, version: int, target: Any = None, **values: Any) -> Step:
        return Step(target or self._rng.choice(NODE_IDS), api, version, values)

    def _is_rare(self) -> bool:
        return self._rng.random() < 0.1

    def _topic(self) -> str:
        return self._rng.choice(self.topics)

    def _partition(self) -> int:
        return self._rng.choice([0, 0, 0, 1, 1, 2, 9])

    def _replicas(self, count: int) -> list[int]:
        return [1, 9] if self._is_rare() else self._rng.sample(NODE_IDS, count)

    def _configs(self, kind: int, count: int) -> list[dict[str, Any]]:
        rng = self._rng
        names = rng.sample(sorted(CONFIGS[kind]), count)
        return [{"name": name, "value": rng.choice(CONFIGS[kind][name])} for name in names]

    def _create_topic(self) -> Step:
        rng = self._rng
        count, factor = rng.randint(1, 3), rng.randint(1, 3)
        topic = {"name": self._topic(), "configs": self._configs(TOPIC, rng.randint(0, 2))}
        if rng.random() < 0.3:
            assignments = [
                {"partition_index": index, "broker_ids": self._replicas(factor)}
                for index in range(count)
            ]
            topic |= {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        else:
            factor = rng.choice([-1, 4]) if self._is_rare() else factor
            topic |= {"num_partitions": count, "replication_factor": factor}
        only = self._is_rare()
        return self._step(
            "create_topics", 7, topics=[topic], timeout=TIMEOUT_MS, validate_only=only
        )

    def _delete_topic(self) -> Step:
        if self._rng.random() < 0.5:
            return self._create_topic()
        return self._step("delete_topics", 5, topic_names=[self._topic()], timeout=TIMEOUT_MS)

    def _create_partitions(self) -> Step:
        rng = self._rng
        assignments = [{"broker_ids": self._replicas(rng.randint(1, 3))}]
        topic = {"name": self._topic(), "count": rng.randint(2, PARTITIONS_MAX)}
        topic["assignments"] = assignments if rng.random() < 0.3 else None
        options = {"timeout": TIMEOUT_MS, "validate_only": self._is_rare()}
        return self._step("create_partitions", 3, topics=[topic], **options)

    def _reassign(self) -> Step:
        replicas = None if self._is_rare() else self._replicas(self._rng.randint(1, 3))
        partition = {"partition_index": self._partition(), "replicas": replicas}
        return self._step(
            "alter_partition_reassignments",
            1,
            topics=[{"name": self._topic(), "partitions": [partition]}],
            timeout=TIMEOUT_MS,
            allow_replication_factor_change=not self._is_rare(),
        )

    def _change_replication_factor(self) -> Step:
        factor = self._rng.randint(1, 3)
        partitions = [
            {"partition_index": index, "replicas": self._rng.sample(NODE_IDS, factor)}
            for index in range(PARTITIONS_MAX)
        ]
        topics = [{"name": self._topic(), "partitions": partitions}]
        return self._step("alter_partition_reassignments", 0, topics=topics, timeout=TIMEOUT_MS)

    def _alter_configs(self) -> Step:
        rng = self._rng
        kind = rng.choice([TOPIC] * 3 + [BROKER] * 4 + [GROUP, CLIENT_METRICS])
        names = {
            TOPIC: self.topics,
            BROKER: ["", "", *map(str, NODE_IDS)],
            GROUP: self.groups,
            CLIENT_METRICS: self.subscriptions,
        }
        name = rng.choice(names[kind])
        is_incremental = rng.random() < 0.65
        configs = self._configs(kind, rng.randint(is_incremental, 2))
        if not name and not is_incremental:
            # Kafka sets this default itself, and refuses to remove it; see differences.md.
            configs.append({"name": "min.insync.replicas", "value": "1"})
        # Only Tidings lets clients append to the lists of a subscription.
        operations = [SET] * 5 + [DELETE] * 3 + [APPEND, SUBTRACT] * (kind != CLIENT_METRICS)
        for config in configs:
            config["config_operation"] = rng.choice(operations)
        return self._step(
            *(("incremental_alter_configs", 1) if is_incremental else ("alter_configs", 2)),
            int(name) if name.isdigit() else None,
            resources=[{"resource_type": kind, "resource_name": name, "configs": configs}],
            validate_only=self._is_rare(),
        )

    def _alter_quota(self) -> Step:
        rng = self._rng
        names = {"user": self._users[0], "client-id": "app", "ip": "10.0.0.7"}
        types = rng.choice([["user"], ["client-id"], ["user", "client-id"], ["ip"]])
        entity = [
            {"entity_type": kind, "entity_name": rng.choice([names[kind], None])} for kind in types
        ]
        keys = ["producer_byte_rate", "consumer_byte_rate", "request_percentage"]
        if (types == ["ip"]) != self._is_rare():
            keys = ["connection_creation_rate"]
        operations = [
            {"key": key, "value": rng.choice([1e8, 2e8, 0.0]), "remove": rng.random() < 0.3}
            for key in rng.choices(keys, k=rng.randint(1, 2))
        ]
        entries = [{"entity": entity, "ops": operations}]
        return self._step("alter_client_quotas", 1, entries=entries, validate_only=self._is_rare())

    def _create_acl(self) -> Step:
        rng = self._rng
        acl = {
            "resource_type": rng.choice([2, 2, 3]),
            "resource_name": rng.choice([*self.topics, "a", "*"]),
            "resource_pattern_type": rng.choice([3, 3, 4]),
            "principal": f"User:{rng.choice([*self._users, '*'])}",
            "host": rng.choice(["*", "10.0.0.7"]),
            "operation": rng.choice([2, 3, 4]),
            "permission_type": rng.choice([2, 3, 3]),
        }
        return self._step("create_acls", 3, creations=[acl] * rng.choice([1, 1, 2]))

    def _delete_acls(self) -> Step:
        rng = self._rng
        if rng.random() < 0.5:
            return self._create_acl()
        limits = {
            "resource_type_filter": rng.choice([2, 3]),
            "resource_name_filter": rng.choice([*self.topics, "*"]),
            "pattern_type_filter": rng.choice([2, 3, 4]),
            "principal_filter": f"User:{rng.choice([*self._users, '*'])}",
            "host_filter": "*",
            "operation": rng.choice([2, 3]),
            "permission_type": 3,
        }
        filters = [ANY_ACL | dict(rng.sample(sorted(limits.items()), 2))]
        return self._step("delete_acls", 3, filters=filters)

    def _alter_user(self) -> Step:
        rng = self._rng
        deletions, upsertions = [], []
        for _ in range(rng.choice([1, 1, 2])):
            credential = {"name": rng.choice(self._users), "mechanism": rng.randint(1, 2)}
            if rng.random() < 0.4:
                deletions.append(credential)
            else:
                secret = {"salt": b"salt", "salted_password": b"password"}
                iterations = 1 if self._is_rare() else rng.choice([4096, 8192])
                upsertions.append({**credential, **secret, "iterations": iterations})
        return self._step(
            "alter_user_scram_credentials", 0, deletions=deletions, upsertions=upsertions
        )

    def _commit(self) -> Step:
        rng = self._rng
        group = rng.choice(self.groups)
        partition = {
            "partition_index": self._partition(),
            "committed_offset": rng.randrange(5),
            "committed_leader_epoch": rng.choice([-1, 0]),
            "committed_metadata": rng.choice(["", "note", None]),
        }
        topics = [{"name": self._topic(), "partitions": [partition]}]
        return self._step("offset_commit", 9, group, group_id=group, topics=topics)

    def _delete_offsets(self) -> Step:
        if self._rng.random() < 0.5:
            return self._commit()
        group = self._rng.choice(self.groups)
        topics = [{"name": self._topic(), "partitions": [{"partition_index": self._partition()}]}]
        return self._step("offset_delete", 0, group, group_id=group, topics=topics)

    def _delete_group(self) -> Step:
        if self._rng.random() < 0.5:
            return self._commit()
        group = self._rng.choice(self.groups)
        return self._step("delete_groups", 2, group, groups_names=[group])

    def _produce(self) -> Step:
        topic, index = self._topic(), self._partition()
        rng = self._rng
        time_ms = 2**50 if self._is_rare() else FIRST_MS
        records = batch_of(
            [SampleRecord(time_ms, key=b"%d" % number) for number in range(3)],
            producer=rng.choice([(-1, -1, -1), (7, rng.randrange(2), 0)]),
        )
        data = [{"name": topic, "partition_data": [{"index": index, "records": records}]}]
        return self._step(
            "produce", 9, (topic, index), acks=-1, timeout=TIMEOUT_MS, topic_data=data
        )

    def _delete_records(self) -> Step:
        if self._rng.random() < 0.5:
            return self._produce()
        topic, index = self._topic(), self._partition()
        partition = {"partition_index": index, "offset": self._rng.choice([-1, 0, 1, 3, 99])}
        topics = [{"name": topic, "partitions": [partition]}]
        return self._step("delete_records", 2, (topic, index), topics=topics, timeout=TIMEOUT_MS)
