"""The permissions that each API requires.

The handlers check these rights, as `tests/kafka/security/test_rights.py` verifies. To add an API,
give it a row, which is empty if all clients may use it. docs/reference/kafka-support.md shows
the table.
"""

import msgspec
from kio.schema.errors import ErrorCode

from tidings.protocol.security.acls import Operation, ResourceType

_REFUSALS = {
    ResourceType.TOPIC: ErrorCode.topic_authorization_failed,
    ResourceType.GROUP: ErrorCode.group_authorization_failed,
    ResourceType.CLUSTER: ErrorCode.cluster_authorization_failed,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.transactional_id_authorization_failed,
}


class Right(msgspec.Struct, frozen=True, eq=False):
    """A permission: an operation on a resource type. There is one instance per combination."""

    operation: Operation
    resource_type: ResourceType

    @property
    def refusal(self) -> ErrorCode:
        """The error code for a client that lacks this permission."""
        return _REFUSALS[self.resource_type]

    def __str__(self) -> str:
        return f"{self.operation.name} on {self.resource_type.name}"


READ_TOPIC = Right(Operation.READ, ResourceType.TOPIC)
WRITE_TOPIC = Right(Operation.WRITE, ResourceType.TOPIC)
CREATE_TOPIC = Right(Operation.CREATE, ResourceType.TOPIC)
DELETE_TOPIC = Right(Operation.DELETE, ResourceType.TOPIC)
ALTER_TOPIC = Right(Operation.ALTER, ResourceType.TOPIC)
DESCRIBE_TOPIC = Right(Operation.DESCRIBE, ResourceType.TOPIC)
DESCRIBE_TOPIC_CONFIGS = Right(Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC)
ALTER_TOPIC_CONFIGS = Right(Operation.ALTER_CONFIGS, ResourceType.TOPIC)

READ_GROUP = Right(Operation.READ, ResourceType.GROUP)
DELETE_GROUP = Right(Operation.DELETE, ResourceType.GROUP)
DESCRIBE_GROUP = Right(Operation.DESCRIBE, ResourceType.GROUP)
DESCRIBE_GROUP_CONFIGS = Right(Operation.DESCRIBE_CONFIGS, ResourceType.GROUP)
ALTER_GROUP_CONFIGS = Right(Operation.ALTER_CONFIGS, ResourceType.GROUP)

WRITE_TRANSACTIONAL_ID = Right(Operation.WRITE, ResourceType.TRANSACTIONAL_ID)
DESCRIBE_TRANSACTIONAL_ID = Right(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID)

CREATE_ON_CLUSTER = Right(Operation.CREATE, ResourceType.CLUSTER)
ALTER_CLUSTER = Right(Operation.ALTER, ResourceType.CLUSTER)
DESCRIBE_CLUSTER = Right(Operation.DESCRIBE, ResourceType.CLUSTER)
CLUSTER_ACTION = Right(Operation.CLUSTER_ACTION, ResourceType.CLUSTER)
DESCRIBE_CLUSTER_CONFIGS = Right(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER)
ALTER_CLUSTER_CONFIGS = Right(Operation.ALTER_CONFIGS, ResourceType.CLUSTER)
IDEMPOTENT_WRITE = Right(Operation.IDEMPOTENT_WRITE, ResourceType.CLUSTER)

NEEDED: dict[str, tuple[Right, ...]] = {
    "produce": (WRITE_TOPIC, WRITE_TRANSACTIONAL_ID),
    "fetch": (READ_TOPIC,),
    "list_offsets": (DESCRIBE_TOPIC,),
    "metadata": (DESCRIBE_TOPIC, CREATE_TOPIC, CREATE_ON_CLUSTER),
    "offset_commit": (READ_GROUP, READ_TOPIC),
    "offset_fetch": (DESCRIBE_GROUP, DESCRIBE_TOPIC),
    "find_coordinator": (DESCRIBE_GROUP, DESCRIBE_TRANSACTIONAL_ID),
    "join_group": (READ_GROUP,),
    "heartbeat": (READ_GROUP,),
    "leave_group": (READ_GROUP,),
    "sync_group": (READ_GROUP,),
    "describe_groups": (DESCRIBE_GROUP,),
    "list_groups": (DESCRIBE_CLUSTER, DESCRIBE_GROUP),
    "sasl_handshake": (),
    "api_versions": (),
    "create_topics": (CREATE_TOPIC, CREATE_ON_CLUSTER, DESCRIBE_TOPIC_CONFIGS),
    "delete_topics": (DELETE_TOPIC, DESCRIBE_TOPIC),
    "delete_records": (DELETE_TOPIC,),
    "init_producer_id": (WRITE_TRANSACTIONAL_ID, IDEMPOTENT_WRITE, WRITE_TOPIC),
    "offset_for_leader_epoch": (DESCRIBE_TOPIC, CLUSTER_ACTION),
    "add_partitions_to_txn": (WRITE_TRANSACTIONAL_ID, WRITE_TOPIC),
    "add_offsets_to_txn": (WRITE_TRANSACTIONAL_ID, READ_GROUP),
    "end_txn": (WRITE_TRANSACTIONAL_ID,),
    "write_txn_markers": (CLUSTER_ACTION, ALTER_CLUSTER),
    "txn_offset_commit": (WRITE_TRANSACTIONAL_ID, READ_GROUP, READ_TOPIC),
    "describe_acls": (DESCRIBE_CLUSTER,),
    "create_acls": (ALTER_CLUSTER,),
    "delete_acls": (ALTER_CLUSTER,),
    "describe_configs": (
        DESCRIBE_TOPIC_CONFIGS,
        DESCRIBE_GROUP_CONFIGS,
        DESCRIBE_CLUSTER_CONFIGS,
    ),
    "alter_configs": (ALTER_TOPIC_CONFIGS, ALTER_GROUP_CONFIGS, ALTER_CLUSTER_CONFIGS),
    "alter_replica_log_dirs": (ALTER_CLUSTER,),
    "describe_log_dirs": (DESCRIBE_CLUSTER,),
    "sasl_authenticate": (),
    "create_partitions": (ALTER_TOPIC,),
    "create_delegation_token": (),
    "renew_delegation_token": (),
    "expire_delegation_token": (),
    "describe_delegation_token": (),
    "delete_groups": (DELETE_GROUP,),
    "elect_leaders": (ALTER_CLUSTER,),
    "incremental_alter_configs": (
        ALTER_TOPIC_CONFIGS,
        ALTER_GROUP_CONFIGS,
        ALTER_CLUSTER_CONFIGS,
    ),
    "alter_partition_reassignments": (ALTER_CLUSTER,),
    "list_partition_reassignments": (DESCRIBE_CLUSTER,),
    "offset_delete": (DELETE_GROUP, READ_TOPIC),
    "describe_client_quotas": (DESCRIBE_CLUSTER_CONFIGS,),
    "alter_client_quotas": (ALTER_CLUSTER_CONFIGS,),
    "describe_user_scram_credentials": (DESCRIBE_CLUSTER,),
    "alter_user_scram_credentials": (ALTER_CLUSTER,),
    "describe_quorum": (DESCRIBE_CLUSTER,),
    "update_features": (ALTER_CLUSTER,),
    "describe_cluster": (),
    "unregister_broker": (ALTER_CLUSTER,),
    "describe_producers": (READ_TOPIC,),
    "describe_transactions": (DESCRIBE_TRANSACTIONAL_ID, DESCRIBE_TOPIC),
    "list_transactions": (DESCRIBE_TRANSACTIONAL_ID,),
    "consumer_group_heartbeat": (READ_GROUP, DESCRIBE_TOPIC),
    "consumer_group_describe": (DESCRIBE_GROUP, DESCRIBE_TOPIC),
    "list_config_resources": (DESCRIBE_CLUSTER_CONFIGS,),
    "describe_topic_partitions": (DESCRIBE_TOPIC,),
    "share_group_heartbeat": (READ_GROUP, DESCRIBE_TOPIC),
    "share_group_describe": (DESCRIBE_GROUP, DESCRIBE_TOPIC),
    "share_fetch": (READ_GROUP, READ_TOPIC),
    "share_acknowledge": (READ_GROUP, READ_TOPIC),
    "streams_group_heartbeat": (READ_GROUP, DESCRIBE_TOPIC, CREATE_TOPIC, CREATE_ON_CLUSTER),
    "streams_group_describe": (DESCRIBE_GROUP, DESCRIBE_TOPIC),
    "describe_share_group_offsets": (DESCRIBE_GROUP, DESCRIBE_TOPIC),
    "alter_share_group_offsets": (READ_GROUP, READ_TOPIC),
    "delete_share_group_offsets": (DELETE_GROUP, READ_TOPIC),
}
"""The required permissions, by kio API name. If an API has several, docs/guides/acls.md says
when each applies."""
