"""The messages of the broker, in all the versions of `tidings.kafka.apis.APIS`.

A request is an object, and a response is a dictionary. `make generated` writes this file. It does
not exist at run time, so import it under `TYPE_CHECKING`.
"""

from collections.abc import AsyncIterable, Iterable, Sequence
from datetime import datetime, timedelta
from typing import ReadOnly
from uuid import UUID

from kio.schema.errors import ErrorCode
from msgspec import Struct
from typing_extensions import TypedDict

from tidings.protocol.wire.paced_encoding import EncodedItems

type Items[T] = Iterable[T] | AsyncIterable[T] | EncodedItems
"""An array of structures, in any form that `tidings.protocol.wire.paced_encoding` accepts."""

class ErrorFields(TypedDict, closed=True):
    """The fields in which many responses and their items report an error."""

    error_code: ErrorCode
    error_message: str | None

class InSomeVersions[T]:
    """Marks an attribute that some versions lack. Read it with `getattr` and a default."""

class ProduceRequest(Struct, frozen=True):
    transactional_id: str | None
    acks: int
    timeout: timedelta
    topic_data: tuple[ProduceRequestTopicData, ...]

class ProduceRequestTopicData(Struct, frozen=True):
    name: InSomeVersions[str]  # v3 to v12
    partition_data: tuple[ProduceRequestPartitionData, ...]
    topic_id: InSomeVersions[UUID | None]  # v13

class ProduceRequestPartitionData(Struct, frozen=True):
    index: int
    records: bytes | None

class ProduceResponse(TypedDict, total=False, closed=True):
    responses: ReadOnly[Items[ProduceResponseResponse]]
    throttle_time: ReadOnly[int]
    node_endpoints: ReadOnly[Sequence[ProduceResponseNodeEndpoint]]  # v10 to v13

class ProduceResponseResponse(TypedDict, total=False, closed=True):
    name: ReadOnly[str]  # v3 to v12
    partition_responses: ReadOnly[Items[ProduceResponsePartitionResponse]]
    topic_id: ReadOnly[UUID | bytes | None]  # v13

class ProduceResponseNodeEndpoint(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]

class ProduceResponsePartitionResponse(TypedDict, total=False, closed=True):
    index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    base_offset: ReadOnly[int]
    log_append_time: ReadOnly[int | None]
    log_start_offset: ReadOnly[int]  # v5 to v13
    record_errors: ReadOnly[Items[ProduceResponseRecordError]]  # v8 to v13
    error_message: ReadOnly[str | None]  # v8 to v13
    current_leader: ReadOnly[ProduceResponseCurrentLeader]  # v10 to v13

class ProduceResponseRecordError(TypedDict, total=False, closed=True):
    batch_index: ReadOnly[int]
    batch_index_error_message: ReadOnly[str | None]

class ProduceResponseCurrentLeader(TypedDict, total=False, closed=True):
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]

class FetchRequest(Struct, frozen=True):
    replica_id: InSomeVersions[int]  # v4 to v14
    max_wait: timedelta
    min_bytes: int
    max_bytes: int
    isolation_level: int
    topics: tuple[FetchRequestTopic, ...]
    session_id: InSomeVersions[int]  # v7 to v18
    session_epoch: InSomeVersions[int]  # v7 to v18
    forgotten_topics_data: InSomeVersions[tuple[FetchRequestForgottenTopicsData, ...]]  # v7 to v18
    rack_id: InSomeVersions[str]  # v11 to v18
    cluster_id: InSomeVersions[str | None]  # v12 to v18
    replica_state: InSomeVersions[FetchRequestReplicaState]  # v15 to v18

class FetchRequestTopic(Struct, frozen=True):
    topic: InSomeVersions[str]  # v4 to v12
    partitions: tuple[FetchRequestPartition, ...]
    topic_id: InSomeVersions[UUID | None]  # v13 to v18

class FetchRequestForgottenTopicsData(Struct, frozen=True):
    topic: InSomeVersions[str]  # v7 to v12
    partitions: tuple[int, ...]
    topic_id: InSomeVersions[UUID | None]  # v13 to v18

class FetchRequestReplicaState(Struct, frozen=True):
    replica_id: int
    replica_epoch: int

class FetchRequestPartition(Struct, frozen=True):
    partition: int
    fetch_offset: int
    partition_max_bytes: int
    log_start_offset: InSomeVersions[int]  # v5 to v18
    current_leader_epoch: InSomeVersions[int]  # v9 to v18
    last_fetched_epoch: InSomeVersions[int]  # v12 to v18
    replica_directory_id: InSomeVersions[UUID | None]  # v17 to v18
    high_watermark: InSomeVersions[int]  # v18

class FetchResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    responses: ReadOnly[Items[FetchResponseResponse]]
    error_code: ReadOnly[ErrorCode]  # v7 to v18
    session_id: ReadOnly[int]  # v7 to v18
    node_endpoints: ReadOnly[Sequence[FetchResponseNodeEndpoint]]  # v16 to v18

class FetchResponseResponse(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]  # v4 to v12
    partitions: ReadOnly[Items[FetchResponsePartition]]
    topic_id: ReadOnly[UUID | bytes | None]  # v13 to v18

class FetchResponseNodeEndpoint(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]

class FetchResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    high_watermark: ReadOnly[int]
    last_stable_offset: ReadOnly[int]
    aborted_transactions: ReadOnly[Items[FetchResponseAbortedTransaction] | None]
    records: ReadOnly[bytes | None]
    log_start_offset: ReadOnly[int]  # v5 to v18
    preferred_read_replica: ReadOnly[int]  # v11 to v18
    diverging_epoch: ReadOnly[FetchResponseDivergingEpoch]  # v12 to v18
    current_leader: ReadOnly[FetchResponseCurrentLeader]  # v12 to v18
    snapshot_id: ReadOnly[FetchResponseSnapshotId]  # v12 to v18

class FetchResponseAbortedTransaction(TypedDict, total=False, closed=True):
    producer_id: ReadOnly[int]
    first_offset: ReadOnly[int]

class FetchResponseDivergingEpoch(TypedDict, total=False, closed=True):
    epoch: ReadOnly[int]
    end_offset: ReadOnly[int]

class FetchResponseCurrentLeader(TypedDict, total=False, closed=True):
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]

class FetchResponseSnapshotId(TypedDict, total=False, closed=True):
    end_offset: ReadOnly[int]
    epoch: ReadOnly[int]

class ListOffsetsRequest(Struct, frozen=True):
    replica_id: int
    topics: tuple[ListOffsetsRequestTopic, ...]
    isolation_level: InSomeVersions[int]  # v2 to v11
    timeout: InSomeVersions[timedelta]  # v10 to v11

class ListOffsetsRequestTopic(Struct, frozen=True):
    name: str
    partitions: tuple[ListOffsetsRequestPartition, ...]

class ListOffsetsRequestPartition(Struct, frozen=True):
    partition_index: int
    timestamp: int
    max_num_offsets: InSomeVersions[int]  # v0
    current_leader_epoch: InSomeVersions[int]  # v4 to v11

class ListOffsetsResponse(TypedDict, total=False, closed=True):
    topics: ReadOnly[Items[ListOffsetsResponseTopic]]
    throttle_time: ReadOnly[int]  # v2 to v11

class ListOffsetsResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[ListOffsetsResponsePartition]]

class ListOffsetsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    old_style_offsets: ReadOnly[Sequence[int]]  # v0
    timestamp: ReadOnly[int]  # v1 to v11
    offset: ReadOnly[int]  # v1 to v11
    leader_epoch: ReadOnly[int]  # v4 to v11

class MetadataRequest(Struct, frozen=True):
    topics: tuple[MetadataRequestTopic, ...] | None  # None only in v1 to v13
    allow_auto_topic_creation: InSomeVersions[bool]  # v4 to v13
    include_cluster_authorized_operations: InSomeVersions[bool]  # v8 to v10
    include_topic_authorized_operations: InSomeVersions[bool]  # v8 to v13

class MetadataRequestTopic(Struct, frozen=True):
    name: str | None  # None only in v10 to v13
    topic_id: InSomeVersions[UUID | None]  # v10 to v13

class MetadataResponse(TypedDict, total=False, closed=True):
    brokers: ReadOnly[Items[MetadataResponseBroker]]
    topics: ReadOnly[Items[MetadataResponseTopic | bytes]]
    controller_id: ReadOnly[int]  # v1 to v13
    cluster_id: ReadOnly[str | None]  # v2 to v13
    throttle_time: ReadOnly[int]  # v3 to v13
    cluster_authorized_operations: ReadOnly[int]  # v8 to v10
    error_code: ReadOnly[ErrorCode]  # v13

class MetadataResponseBroker(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]  # v1 to v13

class MetadataResponseTopic(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    name: ReadOnly[str | None]  # None only in v12 to v13
    partitions: ReadOnly[Items[MetadataResponsePartition]]
    is_internal: ReadOnly[bool]  # v1 to v13
    topic_authorized_operations: ReadOnly[int]  # v8 to v13
    topic_id: ReadOnly[UUID | bytes | None]  # v10 to v13

class MetadataResponsePartition(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    partition_index: ReadOnly[int]
    leader_id: ReadOnly[int]
    replica_nodes: ReadOnly[Sequence[int]]
    isr_nodes: ReadOnly[Sequence[int]]
    offline_replicas: ReadOnly[Sequence[int]]  # v5 to v13
    leader_epoch: ReadOnly[int]  # v7 to v13

class OffsetCommitRequest(Struct, frozen=True):
    group_id: str
    generation_id_or_member_epoch: int
    member_id: str
    topics: tuple[OffsetCommitRequestTopic, ...]
    retention_time: InSomeVersions[timedelta]  # v2 to v4
    group_instance_id: InSomeVersions[str | None]  # v7 to v10

class OffsetCommitRequestTopic(Struct, frozen=True):
    name: InSomeVersions[str]  # v1 to v9
    partitions: tuple[OffsetCommitRequestPartition, ...]
    topic_id: InSomeVersions[UUID | None]  # v10

class OffsetCommitRequestPartition(Struct, frozen=True):
    partition_index: int
    committed_offset: int
    commit_timestamp: InSomeVersions[int]  # v1
    committed_metadata: str | None
    committed_leader_epoch: InSomeVersions[int]  # v6 to v10

class OffsetCommitResponse(TypedDict, total=False, closed=True):
    topics: ReadOnly[Items[OffsetCommitResponseTopic]]
    throttle_time: ReadOnly[int]  # v3 to v10

class OffsetCommitResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]  # v1 to v9
    partitions: ReadOnly[Items[OffsetCommitResponsePartition]]
    topic_id: ReadOnly[UUID | bytes | None]  # v10

class OffsetCommitResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class OffsetFetchRequest(Struct, frozen=True):
    group_id: InSomeVersions[str]  # v1 to v7
    topics: InSomeVersions[tuple[OffsetFetchRequestTopic, ...] | None]  # v1 to v7; None only in v2 to v7
    require_stable: InSomeVersions[bool]  # v7 to v10
    groups: InSomeVersions[tuple[OffsetFetchRequestGroup, ...]]  # v8 to v10

class OffsetFetchRequestTopic(Struct, frozen=True):
    name: str
    partition_indexes: tuple[int, ...]

class OffsetFetchRequestGroup(Struct, frozen=True):
    group_id: str
    topics: tuple[OffsetFetchRequestGroupTopic, ...] | None
    member_id: InSomeVersions[str | None]  # v9 to v10
    member_epoch: InSomeVersions[int]  # v9 to v10

class OffsetFetchRequestGroupTopic(Struct, frozen=True):
    name: InSomeVersions[str]  # v8 to v9
    partition_indexes: tuple[int, ...]
    topic_id: InSomeVersions[UUID | None]  # v10

class OffsetFetchResponse(TypedDict, total=False, closed=True):
    topics: ReadOnly[Items[OffsetFetchResponseTopic]]  # v1 to v7
    error_code: ReadOnly[ErrorCode]  # v2 to v7
    throttle_time: ReadOnly[int]  # v3 to v10
    groups: ReadOnly[Items[OffsetFetchResponseGroup]]  # v8 to v10

class OffsetFetchResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[OffsetFetchResponsePartition]]

class OffsetFetchResponseGroup(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Items[OffsetFetchResponseGroupTopic]]
    error_code: ReadOnly[ErrorCode]

class OffsetFetchResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    committed_offset: ReadOnly[int]
    metadata: ReadOnly[str | None]
    error_code: ReadOnly[ErrorCode]
    committed_leader_epoch: ReadOnly[int]  # v5 to v7

class OffsetFetchResponseGroupTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]  # v8 to v9
    partitions: ReadOnly[Items[OffsetFetchResponseTopicPartition]]
    topic_id: ReadOnly[UUID | bytes | None]  # v10

class OffsetFetchResponseTopicPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    committed_offset: ReadOnly[int]
    committed_leader_epoch: ReadOnly[int]
    metadata: ReadOnly[str | None]
    error_code: ReadOnly[ErrorCode]

class FindCoordinatorRequest(Struct, frozen=True):
    key: InSomeVersions[str]  # v0 to v3
    key_type: InSomeVersions[int]  # v1 to v6
    coordinator_keys: InSomeVersions[tuple[str, ...]]  # v4 to v6

class FindCoordinatorResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]  # v0 to v3
    node_id: ReadOnly[int]  # v0 to v3
    host: ReadOnly[str]  # v0 to v3
    port: ReadOnly[int]  # v0 to v3
    throttle_time: ReadOnly[int]  # v1 to v6
    error_message: ReadOnly[str | None]  # v1 to v3
    coordinators: ReadOnly[Items[FindCoordinatorResponseCoordinator]]  # v4 to v6

class FindCoordinatorResponseCoordinator(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class JoinGroupRequest(Struct, frozen=True):
    group_id: str
    session_timeout: timedelta
    member_id: str
    protocol_type: str
    protocols: tuple[JoinGroupRequestProtocol, ...]
    rebalance_timeout: InSomeVersions[timedelta]  # v1 to v9
    group_instance_id: InSomeVersions[str | None]  # v5 to v9
    reason: InSomeVersions[str | None]  # v8 to v9

class JoinGroupRequestProtocol(Struct, frozen=True):
    name: str
    metadata: bytes

class JoinGroupResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    generation_id: ReadOnly[int]
    protocol_name: ReadOnly[str | None]  # None only in v7 to v9
    leader: ReadOnly[str]
    member_id: ReadOnly[str]
    members: ReadOnly[Items[JoinGroupResponseMember]]
    throttle_time: ReadOnly[int]  # v2 to v9
    protocol_type: ReadOnly[str | None]  # v7 to v9
    skip_assignment: ReadOnly[bool]  # v9

class JoinGroupResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    metadata: ReadOnly[bytes]
    group_instance_id: ReadOnly[str | None]  # v5 to v9

class HeartbeatRequest(Struct, frozen=True):
    group_id: str
    generation_id: int
    member_id: str
    group_instance_id: InSomeVersions[str | None]  # v3 to v4

class HeartbeatResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    throttle_time: ReadOnly[int]  # v1 to v4

class LeaveGroupRequest(Struct, frozen=True):
    group_id: str
    member_id: InSomeVersions[str]  # v0 to v2
    members: InSomeVersions[tuple[LeaveGroupRequestMember, ...]]  # v3 to v5

class LeaveGroupRequestMember(Struct, frozen=True):
    member_id: str
    group_instance_id: str | None
    reason: InSomeVersions[str | None]  # v5

class LeaveGroupResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    throttle_time: ReadOnly[int]  # v1 to v5
    members: ReadOnly[Items[LeaveGroupResponseMember]]  # v3 to v5

class LeaveGroupResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    group_instance_id: ReadOnly[str | None]
    error_code: ReadOnly[ErrorCode]

class SyncGroupRequest(Struct, frozen=True):
    group_id: str
    generation_id: int
    member_id: str
    assignments: tuple[SyncGroupRequestAssignment, ...]
    group_instance_id: InSomeVersions[str | None]  # v3 to v5
    protocol_type: InSomeVersions[str | None]  # v5
    protocol_name: InSomeVersions[str | None]  # v5

class SyncGroupRequestAssignment(Struct, frozen=True):
    member_id: str
    assignment: bytes

class SyncGroupResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    assignment: ReadOnly[bytes]
    throttle_time: ReadOnly[int]  # v1 to v5
    protocol_type: ReadOnly[str | None]  # v5
    protocol_name: ReadOnly[str | None]  # v5

class DescribeGroupsRequest(Struct, frozen=True):
    groups: tuple[str, ...]
    include_authorized_operations: InSomeVersions[bool]  # v3 to v6

class DescribeGroupsResponse(TypedDict, total=False, closed=True):
    groups: ReadOnly[Items[DescribeGroupsResponseGroup]]
    throttle_time: ReadOnly[int]  # v1 to v6

class DescribeGroupsResponseGroup(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    group_id: ReadOnly[str]
    group_state: ReadOnly[str]
    protocol_type: ReadOnly[str]
    protocol_data: ReadOnly[str]
    members: ReadOnly[Items[DescribeGroupsResponseMember]]
    authorized_operations: ReadOnly[int]  # v3 to v6
    error_message: ReadOnly[str | None]  # v6

class DescribeGroupsResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    client_id: ReadOnly[str]
    client_host: ReadOnly[str]
    member_metadata: ReadOnly[bytes]
    member_assignment: ReadOnly[bytes]
    group_instance_id: ReadOnly[str | None]  # v4 to v6

class ListGroupsRequest(Struct, frozen=True):
    states_filter: InSomeVersions[tuple[str, ...]]  # v4 to v5
    types_filter: InSomeVersions[tuple[str, ...]]  # v5

class ListGroupsResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    groups: ReadOnly[Items[ListGroupsResponseGroup]]
    throttle_time: ReadOnly[int]  # v1 to v5

class ListGroupsResponseGroup(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    protocol_type: ReadOnly[str]
    group_state: ReadOnly[str]  # v4 to v5
    group_type: ReadOnly[str]  # v5

class SaslHandshakeRequest(Struct, frozen=True):
    mechanism: str

class SaslHandshakeResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    mechanisms: ReadOnly[Sequence[str]]

class ApiVersionsRequest(Struct, frozen=True):
    client_software_name: InSomeVersions[str]  # v3 to v5
    client_software_version: InSomeVersions[str]  # v3 to v5
    cluster_id: InSomeVersions[str | None]  # v5
    node_id: InSomeVersions[int]  # v5

class ApiVersionsResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    api_keys: ReadOnly[Items[ApiVersionsResponseApiKey]]
    throttle_time: ReadOnly[int]  # v1 to v5
    supported_features: ReadOnly[Sequence[ApiVersionsResponseSupportedFeature]]  # v3 to v5
    finalized_features_epoch: ReadOnly[int]  # v3 to v5
    finalized_features: ReadOnly[Sequence[ApiVersionsResponseFinalizedFeature]]  # v3 to v5
    zk_migration_ready: ReadOnly[bool]  # v3 to v5

class ApiVersionsResponseApiKey(TypedDict, total=False, closed=True):
    api_key: ReadOnly[int]
    min_version: ReadOnly[int]
    max_version: ReadOnly[int]

class ApiVersionsResponseSupportedFeature(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    min_version: ReadOnly[int]
    max_version: ReadOnly[int]

class ApiVersionsResponseFinalizedFeature(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    max_version_level: ReadOnly[int]
    min_version_level: ReadOnly[int]

class CreateTopicsRequest(Struct, frozen=True):
    topics: tuple[CreateTopicsRequestTopic, ...]
    timeout: timedelta
    validate_only: InSomeVersions[bool]  # v1 to v7

class CreateTopicsRequestTopic(Struct, frozen=True):
    name: str
    num_partitions: int
    replication_factor: int
    assignments: tuple[CreateTopicsRequestAssignment, ...]
    configs: tuple[CreateTopicsRequestConfig, ...]

class CreateTopicsRequestAssignment(Struct, frozen=True):
    partition_index: int
    broker_ids: tuple[int, ...]

class CreateTopicsRequestConfig(Struct, frozen=True):
    name: str
    value: str | None

class CreateTopicsResponse(TypedDict, total=False, closed=True):
    topics: ReadOnly[Items[CreateTopicsResponseTopic]]
    throttle_time: ReadOnly[int]  # v2 to v7

class CreateTopicsResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]  # v1 to v7
    num_partitions: ReadOnly[int]  # v5 to v7
    replication_factor: ReadOnly[int]  # v5 to v7
    configs: ReadOnly[Items[CreateTopicsResponseConfig] | None]  # v5 to v7
    topic_config_error_code: ReadOnly[int]  # v5 to v7
    topic_id: ReadOnly[UUID | bytes | None]  # v7

class CreateTopicsResponseConfig(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    value: ReadOnly[str | None]
    read_only: ReadOnly[bool]
    config_source: ReadOnly[int]
    is_sensitive: ReadOnly[bool]

class DeleteTopicsRequest(Struct, frozen=True):
    topic_names: InSomeVersions[tuple[str, ...]]  # v0 to v5
    timeout: timedelta
    topics: InSomeVersions[tuple[DeleteTopicsRequestTopic, ...]]  # v6

class DeleteTopicsRequestTopic(Struct, frozen=True):
    name: str | None
    topic_id: UUID | None

class DeleteTopicsResponse(TypedDict, total=False, closed=True):
    responses: ReadOnly[Items[DeleteTopicsResponseResponse]]
    throttle_time: ReadOnly[int]  # v1 to v6

class DeleteTopicsResponseResponse(TypedDict, total=False, closed=True):
    name: ReadOnly[str | None]  # None only in v6
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]  # v5 to v6
    topic_id: ReadOnly[UUID | bytes | None]  # v6

class DeleteRecordsRequest(Struct, frozen=True):
    topics: tuple[DeleteRecordsRequestTopic, ...]
    timeout: timedelta

class DeleteRecordsRequestTopic(Struct, frozen=True):
    name: str
    partitions: tuple[DeleteRecordsRequestPartition, ...]

class DeleteRecordsRequestPartition(Struct, frozen=True):
    partition_index: int
    offset: int

class DeleteRecordsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[DeleteRecordsResponseTopic]]

class DeleteRecordsResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[DeleteRecordsResponsePartition]]

class DeleteRecordsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    low_watermark: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class InitProducerIdRequest(Struct, frozen=True):
    transactional_id: str | None
    transaction_timeout: timedelta
    producer_id: InSomeVersions[int]  # v3 to v5
    producer_epoch: InSomeVersions[int]  # v3 to v5

class InitProducerIdResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    producer_id: ReadOnly[int]
    producer_epoch: ReadOnly[int]

class OffsetForLeaderEpochRequest(Struct, frozen=True):
    topics: tuple[OffsetForLeaderEpochRequestTopic, ...]
    replica_id: InSomeVersions[int]  # v3 to v4

class OffsetForLeaderEpochRequestTopic(Struct, frozen=True):
    topic: str
    partitions: tuple[OffsetForLeaderEpochRequestPartition, ...]

class OffsetForLeaderEpochRequestPartition(Struct, frozen=True):
    partition: int
    current_leader_epoch: int
    leader_epoch: int

class OffsetForLeaderEpochResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[OffsetForLeaderEpochResponseTopic]]

class OffsetForLeaderEpochResponseTopic(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Items[OffsetForLeaderEpochResponsePartition]]

class OffsetForLeaderEpochResponsePartition(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    partition: ReadOnly[int]
    leader_epoch: ReadOnly[int]
    end_offset: ReadOnly[int]

class AddPartitionsToTxnRequest(Struct, frozen=True):
    v3_and_below_transactional_id: str
    v3_and_below_producer_id: int
    v3_and_below_producer_epoch: int
    v3_and_below_topics: tuple[AddPartitionsToTxnRequestV3AndBelowTopic, ...]

class AddPartitionsToTxnRequestV3AndBelowTopic(Struct, frozen=True):
    name: str
    partitions: tuple[int, ...]

class AddPartitionsToTxnResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results_by_topic_v3_and_below: ReadOnly[Items[AddPartitionsToTxnResponseResultsByTopicV3AndBelow]]

class AddPartitionsToTxnResponseResultsByTopicV3AndBelow(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    results_by_partition: ReadOnly[Items[AddPartitionsToTxnResponseResultsByPartition]]

class AddPartitionsToTxnResponseResultsByPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    partition_error_code: ReadOnly[ErrorCode]

class AddOffsetsToTxnRequest(Struct, frozen=True):
    transactional_id: str
    producer_id: int
    producer_epoch: int
    group_id: str

class AddOffsetsToTxnResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class EndTxnRequest(Struct, frozen=True):
    transactional_id: str
    producer_id: int
    producer_epoch: int
    committed: bool

class EndTxnResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    producer_id: ReadOnly[int]  # v5
    producer_epoch: ReadOnly[int]  # v5

class WriteTxnMarkersRequest(Struct, frozen=True):
    markers: tuple[WriteTxnMarkersRequestMarker, ...]

class WriteTxnMarkersRequestMarker(Struct, frozen=True):
    producer_id: int
    producer_epoch: int
    transaction_result: bool
    topics: tuple[WriteTxnMarkersRequestTopic, ...]
    coordinator_epoch: int
    transaction_version: InSomeVersions[int]  # v2

class WriteTxnMarkersRequestTopic(Struct, frozen=True):
    name: str
    partition_indexes: tuple[int, ...]

class WriteTxnMarkersResponse(TypedDict, total=False, closed=True):
    markers: ReadOnly[Items[WriteTxnMarkersResponseMarker]]

class WriteTxnMarkersResponseMarker(TypedDict, total=False, closed=True):
    producer_id: ReadOnly[int]
    topics: ReadOnly[Items[WriteTxnMarkersResponseTopic]]

class WriteTxnMarkersResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[WriteTxnMarkersResponsePartition]]

class WriteTxnMarkersResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class TxnOffsetCommitRequest(Struct, frozen=True):
    transactional_id: str
    group_id: str
    producer_id: int
    producer_epoch: int
    topics: tuple[TxnOffsetCommitRequestTopic, ...]
    generation_id_or_member_epoch: InSomeVersions[int]  # v3 to v6
    member_id: InSomeVersions[str]  # v3 to v6
    group_instance_id: InSomeVersions[str | None]  # v3 to v6

class TxnOffsetCommitRequestTopic(Struct, frozen=True):
    name: InSomeVersions[str]  # v0 to v5
    partitions: tuple[TxnOffsetCommitRequestPartition, ...]
    topic_id: InSomeVersions[UUID | None]  # v6

class TxnOffsetCommitRequestPartition(Struct, frozen=True):
    partition_index: int
    committed_offset: int
    committed_metadata: str | None
    committed_leader_epoch: InSomeVersions[int]  # v2 to v6

class TxnOffsetCommitResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[TxnOffsetCommitResponseTopic]]

class TxnOffsetCommitResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]  # v0 to v5
    partitions: ReadOnly[Items[TxnOffsetCommitResponsePartition]]
    topic_id: ReadOnly[UUID | bytes | None]  # v6

class TxnOffsetCommitResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class DescribeAclsRequest(Struct, frozen=True):
    resource_type_filter: int
    resource_name_filter: str | None
    principal_filter: str | None
    host_filter: str | None
    operation: int
    permission_type: int
    pattern_type_filter: InSomeVersions[int]  # v1 to v3

class DescribeAclsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    resources: ReadOnly[Items[DescribeAclsResponseResource]]

class DescribeAclsResponseResource(TypedDict, total=False, closed=True):
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    acls: ReadOnly[Items[DescribeAclsResponseAcl]]
    pattern_type: ReadOnly[int]  # v1 to v3

class DescribeAclsResponseAcl(TypedDict, total=False, closed=True):
    principal: ReadOnly[str]
    host: ReadOnly[str]
    operation: ReadOnly[int]
    permission_type: ReadOnly[int]

class CreateAclsRequest(Struct, frozen=True):
    creations: tuple[CreateAclsRequestCreation, ...]

class CreateAclsRequestCreation(Struct, frozen=True):
    resource_type: int
    resource_name: str
    principal: str
    host: str
    operation: int
    permission_type: int
    resource_pattern_type: InSomeVersions[int]  # v1 to v3

class CreateAclsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[CreateAclsResponseResult]]

class CreateAclsResponseResult(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DeleteAclsRequest(Struct, frozen=True):
    filters: tuple[DeleteAclsRequestFilter, ...]

class DeleteAclsRequestFilter(Struct, frozen=True):
    resource_type_filter: int
    resource_name_filter: str | None
    principal_filter: str | None
    host_filter: str | None
    operation: int
    permission_type: int
    pattern_type_filter: InSomeVersions[int]  # v1 to v3

class DeleteAclsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    filter_results: ReadOnly[Items[DeleteAclsResponseFilterResult]]

class DeleteAclsResponseFilterResult(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    matching_acls: ReadOnly[Items[DeleteAclsResponseMatchingAcl]]

class DeleteAclsResponseMatchingAcl(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    principal: ReadOnly[str]
    host: ReadOnly[str]
    operation: ReadOnly[int]
    permission_type: ReadOnly[int]
    pattern_type: ReadOnly[int]  # v1 to v3

class DescribeConfigsRequest(Struct, frozen=True):
    resources: tuple[DescribeConfigsRequestResource, ...]
    include_synonyms: InSomeVersions[bool]  # v1 to v4
    include_documentation: InSomeVersions[bool]  # v3 to v4

class DescribeConfigsRequestResource(Struct, frozen=True):
    resource_type: int
    resource_name: str
    configuration_keys: tuple[str, ...] | None

class DescribeConfigsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[DescribeConfigsResponseResult]]

class DescribeConfigsResponseResult(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    configs: ReadOnly[Items[DescribeConfigsResponseConfig]]

class DescribeConfigsResponseConfig(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    value: ReadOnly[str | None]
    read_only: ReadOnly[bool]
    is_default: ReadOnly[bool]  # v0
    is_sensitive: ReadOnly[bool]
    config_source: ReadOnly[int]  # v1 to v4
    synonyms: ReadOnly[Items[DescribeConfigsResponseSynonym]]  # v1 to v4
    config_type: ReadOnly[int]  # v3 to v4
    documentation: ReadOnly[str | None]  # v3 to v4

class DescribeConfigsResponseSynonym(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    value: ReadOnly[str | None]
    source: ReadOnly[int]

class AlterConfigsRequest(Struct, frozen=True):
    resources: tuple[AlterConfigsRequestResource, ...]
    validate_only: bool

class AlterConfigsRequestResource(Struct, frozen=True):
    resource_type: int
    resource_name: str
    configs: tuple[AlterConfigsRequestConfig, ...]

class AlterConfigsRequestConfig(Struct, frozen=True):
    name: str
    value: str | None

class AlterConfigsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    responses: ReadOnly[Items[AlterConfigsResponseResponse]]

class AlterConfigsResponseResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]

class AlterReplicaLogDirsRequest(Struct, frozen=True):
    dirs: tuple[AlterReplicaLogDirsRequestDir, ...]

class AlterReplicaLogDirsRequestDir(Struct, frozen=True):
    path: str
    topics: tuple[AlterReplicaLogDirsRequestTopic, ...]

class AlterReplicaLogDirsRequestTopic(Struct, frozen=True):
    name: str
    partitions: tuple[int, ...]

class AlterReplicaLogDirsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[AlterReplicaLogDirsResponseResult]]

class AlterReplicaLogDirsResponseResult(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Items[AlterReplicaLogDirsResponsePartition]]

class AlterReplicaLogDirsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class DescribeLogDirsRequest(Struct, frozen=True):
    topics: tuple[DescribeLogDirsRequestTopic, ...] | None

class DescribeLogDirsRequestTopic(Struct, frozen=True):
    topic: str
    partitions: tuple[int, ...]

class DescribeLogDirsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[DescribeLogDirsResponseResult]]
    error_code: ReadOnly[ErrorCode]  # v3 to v5

class DescribeLogDirsResponseResult(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    log_dir: ReadOnly[str]
    topics: ReadOnly[Items[DescribeLogDirsResponseTopic]]
    total_bytes: ReadOnly[int]  # v4 to v5
    usable_bytes: ReadOnly[int]  # v4 to v5
    is_cordoned: ReadOnly[bool]  # v5

class DescribeLogDirsResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[DescribeLogDirsResponsePartition]]

class DescribeLogDirsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    partition_size: ReadOnly[int]
    offset_lag: ReadOnly[int]
    is_future_key: ReadOnly[bool]

class SaslAuthenticateRequest(Struct, frozen=True):
    auth_bytes: bytes

class SaslAuthenticateResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    auth_bytes: ReadOnly[bytes]
    session_lifetime: ReadOnly[int]  # v1 to v2

class CreatePartitionsRequest(Struct, frozen=True):
    topics: tuple[CreatePartitionsRequestTopic, ...]
    timeout: timedelta
    validate_only: bool

class CreatePartitionsRequestTopic(Struct, frozen=True):
    name: str
    count: int
    assignments: tuple[CreatePartitionsRequestAssignment, ...] | None

class CreatePartitionsRequestAssignment(Struct, frozen=True):
    broker_ids: tuple[int, ...]

class CreatePartitionsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[CreatePartitionsResponseResult]]

class CreatePartitionsResponseResult(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class CreateDelegationTokenRequest(Struct, frozen=True):
    renewers: tuple[CreateDelegationTokenRequestRenewer, ...]
    max_lifetime: timedelta
    owner_principal_type: InSomeVersions[str | None]  # v3
    owner_principal_name: InSomeVersions[str | None]  # v3

class CreateDelegationTokenRequestRenewer(Struct, frozen=True):
    principal_type: str
    principal_name: str

class CreateDelegationTokenResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    principal_type: ReadOnly[str]
    principal_name: ReadOnly[str]
    issue_timestamp: ReadOnly[int | None]
    expiry_timestamp: ReadOnly[int | None]
    max_timestamp: ReadOnly[int | None]
    token_id: ReadOnly[str]
    hmac: ReadOnly[bytes]
    throttle_time: ReadOnly[int]
    token_requester_principal_type: ReadOnly[str]  # v3
    token_requester_principal_name: ReadOnly[str]  # v3

class RenewDelegationTokenRequest(Struct, frozen=True):
    hmac: bytes
    renew_period: timedelta

class RenewDelegationTokenResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    expiry_timestamp: ReadOnly[int | None]
    throttle_time: ReadOnly[int]

class ExpireDelegationTokenRequest(Struct, frozen=True):
    hmac: bytes
    expiry_time_period: timedelta

class ExpireDelegationTokenResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    expiry_timestamp: ReadOnly[int | None]
    throttle_time: ReadOnly[int]

class DescribeDelegationTokenRequest(Struct, frozen=True):
    owners: tuple[DescribeDelegationTokenRequestOwner, ...] | None

class DescribeDelegationTokenRequestOwner(Struct, frozen=True):
    principal_type: str
    principal_name: str

class DescribeDelegationTokenResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    tokens: ReadOnly[Items[DescribeDelegationTokenResponseToken]]
    throttle_time: ReadOnly[int]

class DescribeDelegationTokenResponseToken(TypedDict, total=False, closed=True):
    principal_type: ReadOnly[str]
    principal_name: ReadOnly[str]
    issue_timestamp: ReadOnly[int]
    expiry_timestamp: ReadOnly[int]
    max_timestamp: ReadOnly[int]
    token_id: ReadOnly[str]
    hmac: ReadOnly[bytes]
    renewers: ReadOnly[Items[DescribeDelegationTokenResponseRenewer]]
    token_requester_principal_type: ReadOnly[str]  # v3
    token_requester_principal_name: ReadOnly[str]  # v3

class DescribeDelegationTokenResponseRenewer(TypedDict, total=False, closed=True):
    principal_type: ReadOnly[str]
    principal_name: ReadOnly[str]

class DeleteGroupsRequest(Struct, frozen=True):
    groups_names: tuple[str, ...]

class DeleteGroupsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[DeleteGroupsResponseResult]]

class DeleteGroupsResponseResult(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]  # v3

class ElectLeadersRequest(Struct, frozen=True):
    topic_partitions: tuple[ElectLeadersRequestTopicPartition, ...] | None
    timeout: timedelta
    election_type: InSomeVersions[int]  # v1 to v2

class ElectLeadersRequestTopicPartition(Struct, frozen=True):
    topic: str
    partitions: tuple[int, ...]

class ElectLeadersResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    replica_election_results: ReadOnly[Items[ElectLeadersResponseReplicaElectionResult]]
    error_code: ReadOnly[ErrorCode]  # v1 to v2

class ElectLeadersResponseReplicaElectionResult(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partition_result: ReadOnly[Items[ElectLeadersResponsePartitionResult]]

class ElectLeadersResponsePartitionResult(TypedDict, total=False, closed=True):
    partition_id: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class IncrementalAlterConfigsRequest(Struct, frozen=True):
    resources: tuple[IncrementalAlterConfigsRequestResource, ...]
    validate_only: bool

class IncrementalAlterConfigsRequestResource(Struct, frozen=True):
    resource_type: int
    resource_name: str
    configs: tuple[IncrementalAlterConfigsRequestConfig, ...]

class IncrementalAlterConfigsRequestConfig(Struct, frozen=True):
    name: str
    config_operation: int
    value: str | None

class IncrementalAlterConfigsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    responses: ReadOnly[Items[IncrementalAlterConfigsResponseResponse]]

class IncrementalAlterConfigsResponseResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]

class AlterPartitionReassignmentsRequest(Struct, frozen=True):
    timeout: timedelta
    topics: tuple[AlterPartitionReassignmentsRequestTopic, ...]
    allow_replication_factor_change: InSomeVersions[bool]  # v1

class AlterPartitionReassignmentsRequestTopic(Struct, frozen=True):
    name: str
    partitions: tuple[AlterPartitionReassignmentsRequestPartition, ...]

class AlterPartitionReassignmentsRequestPartition(Struct, frozen=True):
    partition_index: int
    replicas: tuple[int, ...] | None

class AlterPartitionReassignmentsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    responses: ReadOnly[Items[AlterPartitionReassignmentsResponseResponse]]
    allow_replication_factor_change: ReadOnly[bool]  # v1

class AlterPartitionReassignmentsResponseResponse(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[AlterPartitionReassignmentsResponsePartition]]

class AlterPartitionReassignmentsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class ListPartitionReassignmentsRequest(Struct, frozen=True):
    timeout: timedelta
    topics: tuple[ListPartitionReassignmentsRequestTopic, ...] | None

class ListPartitionReassignmentsRequestTopic(Struct, frozen=True):
    name: str
    partition_indexes: tuple[int, ...]

class ListPartitionReassignmentsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    topics: ReadOnly[Items[ListPartitionReassignmentsResponseTopic]]

class ListPartitionReassignmentsResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[ListPartitionReassignmentsResponsePartition]]

class ListPartitionReassignmentsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    replicas: ReadOnly[Sequence[int]]
    adding_replicas: ReadOnly[Sequence[int]]
    removing_replicas: ReadOnly[Sequence[int]]

class OffsetDeleteRequest(Struct, frozen=True):
    group_id: str
    topics: tuple[OffsetDeleteRequestTopic, ...]

class OffsetDeleteRequestTopic(Struct, frozen=True):
    name: str
    partitions: tuple[OffsetDeleteRequestPartition, ...]

class OffsetDeleteRequestPartition(Struct, frozen=True):
    partition_index: int

class OffsetDeleteResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[OffsetDeleteResponseTopic]]

class OffsetDeleteResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[OffsetDeleteResponsePartition]]

class OffsetDeleteResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]

class DescribeClientQuotasRequest(Struct, frozen=True):
    components: tuple[DescribeClientQuotasRequestComponent, ...]
    strict: bool

class DescribeClientQuotasRequestComponent(Struct, frozen=True):
    entity_type: str
    match_type: int
    match: str | None

class DescribeClientQuotasResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    entries: ReadOnly[Items[DescribeClientQuotasResponseEntry] | None]

class DescribeClientQuotasResponseEntry(TypedDict, total=False, closed=True):
    entity: ReadOnly[Items[DescribeClientQuotasResponseEntity]]
    values: ReadOnly[Items[DescribeClientQuotasResponseValue]]

class DescribeClientQuotasResponseEntity(TypedDict, total=False, closed=True):
    entity_type: ReadOnly[str]
    entity_name: ReadOnly[str | None]

class DescribeClientQuotasResponseValue(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    value: ReadOnly[float]

class AlterClientQuotasRequest(Struct, frozen=True):
    entries: tuple[AlterClientQuotasRequestEntry, ...]
    validate_only: bool

class AlterClientQuotasRequestEntry(Struct, frozen=True):
    entity: tuple[AlterClientQuotasRequestEntity, ...]
    ops: tuple[AlterClientQuotasRequestOp, ...]

class AlterClientQuotasRequestEntity(Struct, frozen=True):
    entity_type: str
    entity_name: str | None

class AlterClientQuotasRequestOp(Struct, frozen=True):
    key: str
    value: float
    remove: bool

class AlterClientQuotasResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    entries: ReadOnly[Items[AlterClientQuotasResponseEntry]]

class AlterClientQuotasResponseEntry(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    entity: ReadOnly[Items[AlterClientQuotasResponseEntity]]

class AlterClientQuotasResponseEntity(TypedDict, total=False, closed=True):
    entity_type: ReadOnly[str]
    entity_name: ReadOnly[str | None]

class DescribeUserScramCredentialsRequest(Struct, frozen=True):
    users: tuple[DescribeUserScramCredentialsRequestUser, ...] | None

class DescribeUserScramCredentialsRequestUser(Struct, frozen=True):
    name: str

class DescribeUserScramCredentialsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    results: ReadOnly[Items[DescribeUserScramCredentialsResponseResult]]

class DescribeUserScramCredentialsResponseResult(TypedDict, total=False, closed=True):
    user: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    credential_infos: ReadOnly[Items[DescribeUserScramCredentialsResponseCredentialInfo]]

class DescribeUserScramCredentialsResponseCredentialInfo(TypedDict, total=False, closed=True):
    mechanism: ReadOnly[int]
    iterations: ReadOnly[int]

class AlterUserScramCredentialsRequest(Struct, frozen=True):
    deletions: tuple[AlterUserScramCredentialsRequestDeletion, ...]
    upsertions: tuple[AlterUserScramCredentialsRequestUpsertion, ...]

class AlterUserScramCredentialsRequestDeletion(Struct, frozen=True):
    name: str
    mechanism: int

class AlterUserScramCredentialsRequestUpsertion(Struct, frozen=True):
    name: str
    mechanism: int
    iterations: int
    salt: bytes
    salted_password: bytes

class AlterUserScramCredentialsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    results: ReadOnly[Items[AlterUserScramCredentialsResponseResult]]

class AlterUserScramCredentialsResponseResult(TypedDict, total=False, closed=True):
    user: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DescribeQuorumRequest(Struct, frozen=True):
    topics: tuple[DescribeQuorumRequestTopic, ...]

class DescribeQuorumRequestTopic(Struct, frozen=True):
    topic_name: str
    partitions: tuple[DescribeQuorumRequestPartition, ...]

class DescribeQuorumRequestPartition(Struct, frozen=True):
    partition_index: int

class DescribeQuorumResponse(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    topics: ReadOnly[Items[DescribeQuorumResponseTopic]]
    error_message: ReadOnly[str | None]  # v2
    nodes: ReadOnly[Items[DescribeQuorumResponseNode]]  # v2

class DescribeQuorumResponseTopic(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Items[DescribeQuorumResponsePartition]]

class DescribeQuorumResponseNode(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    listeners: ReadOnly[Items[DescribeQuorumResponseListener]]

class DescribeQuorumResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]
    high_watermark: ReadOnly[int]
    current_voters: ReadOnly[Items[DescribeQuorumResponseCurrentVoter]]
    observers: ReadOnly[Items[DescribeQuorumResponseCurrentVoter]]
    error_message: ReadOnly[str | None]  # v2

class DescribeQuorumResponseListener(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    host: ReadOnly[str]
    port: ReadOnly[int]

class DescribeQuorumResponseCurrentVoter(TypedDict, total=False, closed=True):
    replica_id: ReadOnly[int]
    log_end_offset: ReadOnly[int]
    last_fetch_timestamp: ReadOnly[int]  # v1 to v2
    last_caught_up_timestamp: ReadOnly[int]  # v1 to v2
    replica_directory_id: ReadOnly[UUID | bytes | None]  # v2

class UpdateFeaturesRequest(Struct, frozen=True):
    timeout: timedelta
    feature_updates: tuple[UpdateFeaturesRequestFeatureUpdate, ...]
    validate_only: InSomeVersions[bool]  # v1 to v2

class UpdateFeaturesRequestFeatureUpdate(Struct, frozen=True):
    feature: str
    max_version_level: int
    allow_downgrade: InSomeVersions[bool]  # v0
    upgrade_type: InSomeVersions[int]  # v1 to v2

class UpdateFeaturesResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    results: ReadOnly[Items[UpdateFeaturesResponseResult]]  # v0 to v1

class UpdateFeaturesResponseResult(TypedDict, total=False, closed=True):
    feature: ReadOnly[str]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DescribeClusterRequest(Struct, frozen=True):
    include_cluster_authorized_operations: bool
    endpoint_type: InSomeVersions[int]  # v1 to v2
    include_fenced_brokers: InSomeVersions[bool]  # v2

class DescribeClusterResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    cluster_id: ReadOnly[str]
    controller_id: ReadOnly[int]
    brokers: ReadOnly[Items[DescribeClusterResponseBroker]]
    cluster_authorized_operations: ReadOnly[int]
    endpoint_type: ReadOnly[int]  # v1 to v2

class DescribeClusterResponseBroker(TypedDict, total=False, closed=True):
    broker_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]
    is_fenced: ReadOnly[bool]  # v2

class DescribeProducersRequest(Struct, frozen=True):
    topics: tuple[DescribeProducersRequestTopic, ...]

class DescribeProducersRequestTopic(Struct, frozen=True):
    name: str
    partition_indexes: tuple[int, ...]

class DescribeProducersResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[DescribeProducersResponseTopic]]

class DescribeProducersResponseTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Items[DescribeProducersResponsePartition]]

class DescribeProducersResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    active_producers: ReadOnly[Items[DescribeProducersResponseActiveProducer]]

class DescribeProducersResponseActiveProducer(TypedDict, total=False, closed=True):
    producer_id: ReadOnly[int]
    producer_epoch: ReadOnly[int]
    last_sequence: ReadOnly[int]
    last_timestamp: ReadOnly[int]
    coordinator_epoch: ReadOnly[int]
    current_txn_start_offset: ReadOnly[int]

class UnregisterBrokerRequest(Struct, frozen=True):
    broker_id: int

class UnregisterBrokerResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DescribeTransactionsRequest(Struct, frozen=True):
    transactional_ids: tuple[str, ...]

class DescribeTransactionsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    transaction_states: ReadOnly[Items[DescribeTransactionsResponseTransactionState]]

class DescribeTransactionsResponseTransactionState(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    transactional_id: ReadOnly[str]
    transaction_state: ReadOnly[str]
    transaction_timeout: ReadOnly[int]
    transaction_start_time: ReadOnly[int | None]
    producer_id: ReadOnly[int]
    producer_epoch: ReadOnly[int]
    topics: ReadOnly[Items[DescribeTransactionsResponseTopic]]

class DescribeTransactionsResponseTopic(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class ListTransactionsRequest(Struct, frozen=True):
    state_filters: tuple[str, ...]
    producer_id_filters: tuple[int, ...]
    duration_filter: InSomeVersions[int]  # v1 to v2
    transactional_id_pattern: InSomeVersions[str | None]  # v2

class ListTransactionsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    unknown_state_filters: ReadOnly[Sequence[str]]
    transaction_states: ReadOnly[Items[ListTransactionsResponseTransactionState]]

class ListTransactionsResponseTransactionState(TypedDict, total=False, closed=True):
    transactional_id: ReadOnly[str]
    producer_id: ReadOnly[int]
    transaction_state: ReadOnly[str]

class ConsumerGroupHeartbeatRequest(Struct, frozen=True):
    group_id: str
    member_id: str
    member_epoch: int
    instance_id: str | None
    rack_id: str | None
    rebalance_timeout: timedelta
    subscribed_topic_names: tuple[str, ...] | None
    server_assignor: str | None
    topic_partitions: tuple[ConsumerGroupHeartbeatRequestTopicPartition, ...] | None
    subscribed_topic_regex: InSomeVersions[str | None]  # v1

class ConsumerGroupHeartbeatRequestTopicPartition(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[int, ...]

class ConsumerGroupHeartbeatResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    member_id: ReadOnly[str | None]
    member_epoch: ReadOnly[int]
    heartbeat_interval: ReadOnly[int]
    assignment: ReadOnly[ConsumerGroupHeartbeatResponseAssignment | None]

class ConsumerGroupHeartbeatResponseAssignment(TypedDict, total=False, closed=True):
    topic_partitions: ReadOnly[Items[ConsumerGroupHeartbeatResponseTopicPartition]]

class ConsumerGroupHeartbeatResponseTopicPartition(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Sequence[int]]

class ConsumerGroupDescribeRequest(Struct, frozen=True):
    group_ids: tuple[str, ...]
    include_authorized_operations: bool

class ConsumerGroupDescribeResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    groups: ReadOnly[Items[ConsumerGroupDescribeResponseGroup]]

class ConsumerGroupDescribeResponseGroup(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    group_id: ReadOnly[str]
    group_state: ReadOnly[str]
    group_epoch: ReadOnly[int]
    assignment_epoch: ReadOnly[int]
    assignor_name: ReadOnly[str]
    members: ReadOnly[Items[ConsumerGroupDescribeResponseMember]]
    authorized_operations: ReadOnly[int]

class ConsumerGroupDescribeResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    instance_id: ReadOnly[str | None]
    rack_id: ReadOnly[str | None]
    member_epoch: ReadOnly[int]
    client_id: ReadOnly[str]
    client_host: ReadOnly[str]
    subscribed_topic_names: ReadOnly[Sequence[str]]
    subscribed_topic_regex: ReadOnly[str | None]
    assignment: ReadOnly[ConsumerGroupDescribeResponseAssignment]
    target_assignment: ReadOnly[ConsumerGroupDescribeResponseAssignment]
    member_type: ReadOnly[int]  # v1

class ConsumerGroupDescribeResponseAssignment(TypedDict, total=False, closed=True):
    topic_partitions: ReadOnly[Items[ConsumerGroupDescribeResponseTopicPartition]]

class ConsumerGroupDescribeResponseTopicPartition(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class ListConfigResourcesRequest(Struct, frozen=True):
    resource_types: InSomeVersions[tuple[int, ...]]  # v1

class ListConfigResourcesResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    config_resources: ReadOnly[Items[ListConfigResourcesResponseConfigResource]]

class ListConfigResourcesResponseConfigResource(TypedDict, total=False, closed=True):
    resource_name: ReadOnly[str]
    resource_type: ReadOnly[int]  # v1

class DescribeTopicPartitionsRequest(Struct, frozen=True):
    topics: tuple[DescribeTopicPartitionsRequestTopic, ...]
    response_partition_limit: int
    cursor: DescribeTopicPartitionsRequestCursor | None

class DescribeTopicPartitionsRequestTopic(Struct, frozen=True):
    name: str

class DescribeTopicPartitionsRequestCursor(Struct, frozen=True):
    topic_name: str
    partition_index: int

class DescribeTopicPartitionsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    topics: ReadOnly[Items[DescribeTopicPartitionsResponseTopic]]
    next_cursor: ReadOnly[DescribeTopicPartitionsResponseNextCursor | None]

class DescribeTopicPartitionsResponseTopic(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    name: ReadOnly[str | None]
    topic_id: ReadOnly[UUID | bytes | None]
    is_internal: ReadOnly[bool]
    partitions: ReadOnly[Items[DescribeTopicPartitionsResponsePartition]]
    topic_authorized_operations: ReadOnly[int]

class DescribeTopicPartitionsResponseNextCursor(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    partition_index: ReadOnly[int]

class DescribeTopicPartitionsResponsePartition(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    partition_index: ReadOnly[int]
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]
    replica_nodes: ReadOnly[Sequence[int]]
    isr_nodes: ReadOnly[Sequence[int]]
    eligible_leader_replicas: ReadOnly[Sequence[int] | None]
    last_known_elr: ReadOnly[Sequence[int] | None]
    offline_replicas: ReadOnly[Sequence[int]]

class ShareGroupHeartbeatRequest(Struct, frozen=True):
    group_id: str
    member_id: str
    member_epoch: int
    rack_id: str | None
    subscribed_topic_names: tuple[str, ...] | None

class ShareGroupHeartbeatResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    member_id: ReadOnly[str | None]
    member_epoch: ReadOnly[int]
    heartbeat_interval: ReadOnly[int]
    assignment: ReadOnly[ShareGroupHeartbeatResponseAssignment | None]

class ShareGroupHeartbeatResponseAssignment(TypedDict, total=False, closed=True):
    topic_partitions: ReadOnly[Items[ShareGroupHeartbeatResponseTopicPartition]]

class ShareGroupHeartbeatResponseTopicPartition(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Sequence[int]]

class ShareGroupDescribeRequest(Struct, frozen=True):
    group_ids: tuple[str, ...]
    include_authorized_operations: bool

class ShareGroupDescribeResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    groups: ReadOnly[Items[ShareGroupDescribeResponseGroup]]

class ShareGroupDescribeResponseGroup(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    group_id: ReadOnly[str]
    group_state: ReadOnly[str]
    group_epoch: ReadOnly[int]
    assignment_epoch: ReadOnly[int]
    assignor_name: ReadOnly[str]
    members: ReadOnly[Items[ShareGroupDescribeResponseMember]]
    authorized_operations: ReadOnly[int]

class ShareGroupDescribeResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    rack_id: ReadOnly[str | None]
    member_epoch: ReadOnly[int]
    client_id: ReadOnly[str]
    client_host: ReadOnly[str]
    subscribed_topic_names: ReadOnly[Sequence[str]]
    assignment: ReadOnly[ShareGroupDescribeResponseAssignment]

class ShareGroupDescribeResponseAssignment(TypedDict, total=False, closed=True):
    topic_partitions: ReadOnly[Items[ShareGroupDescribeResponseTopicPartition]]

class ShareGroupDescribeResponseTopicPartition(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class ShareFetchRequest(Struct, frozen=True):
    group_id: str | None
    member_id: str | None
    share_session_epoch: int
    max_wait: timedelta
    min_bytes: int
    max_bytes: int
    max_records: int
    batch_size: int
    topics: tuple[ShareFetchRequestTopic, ...]
    forgotten_topics_data: tuple[ShareFetchRequestForgottenTopicsData, ...]
    share_acquire_mode: InSomeVersions[int]  # v2
    is_renew_ack: InSomeVersions[bool]  # v2

class ShareFetchRequestTopic(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[ShareFetchRequestPartition, ...]

class ShareFetchRequestForgottenTopicsData(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[int, ...]

class ShareFetchRequestPartition(Struct, frozen=True):
    partition_index: int
    acknowledgement_batches: tuple[ShareFetchRequestAcknowledgementBatch, ...]

class ShareFetchRequestAcknowledgementBatch(Struct, frozen=True):
    first_offset: int
    last_offset: int
    acknowledge_types: tuple[int, ...]

class ShareFetchResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    acquisition_lock_timeout: ReadOnly[int]
    responses: ReadOnly[Items[ShareFetchResponseResponse]]
    node_endpoints: ReadOnly[Items[ShareFetchResponseNodeEndpoint]]

class ShareFetchResponseResponse(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Items[ShareFetchResponsePartition]]

class ShareFetchResponseNodeEndpoint(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]

class ShareFetchResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    acknowledge_error_code: ReadOnly[int]
    acknowledge_error_message: ReadOnly[str | None]
    current_leader: ReadOnly[ShareFetchResponseCurrentLeader]
    records: ReadOnly[bytes]
    acquired_records: ReadOnly[Items[ShareFetchResponseAcquiredRecord]]

class ShareFetchResponseCurrentLeader(TypedDict, total=False, closed=True):
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]

class ShareFetchResponseAcquiredRecord(TypedDict, total=False, closed=True):
    first_offset: ReadOnly[int]
    last_offset: ReadOnly[int]
    delivery_count: ReadOnly[int]

class ShareAcknowledgeRequest(Struct, frozen=True):
    group_id: str | None
    member_id: str | None
    share_session_epoch: int
    topics: tuple[ShareAcknowledgeRequestTopic, ...]
    is_renew_ack: InSomeVersions[bool]  # v2

class ShareAcknowledgeRequestTopic(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[ShareAcknowledgeRequestPartition, ...]

class ShareAcknowledgeRequestPartition(Struct, frozen=True):
    partition_index: int
    acknowledgement_batches: tuple[ShareAcknowledgeRequestAcknowledgementBatch, ...]

class ShareAcknowledgeRequestAcknowledgementBatch(Struct, frozen=True):
    first_offset: int
    last_offset: int
    acknowledge_types: tuple[int, ...]

class ShareAcknowledgeResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    responses: ReadOnly[Items[ShareAcknowledgeResponseResponse]]
    node_endpoints: ReadOnly[Items[ShareAcknowledgeResponseNodeEndpoint]]
    acquisition_lock_timeout: ReadOnly[int]  # v2

class ShareAcknowledgeResponseResponse(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Items[ShareAcknowledgeResponsePartition]]

class ShareAcknowledgeResponseNodeEndpoint(TypedDict, total=False, closed=True):
    node_id: ReadOnly[int]
    host: ReadOnly[str]
    port: ReadOnly[int]
    rack: ReadOnly[str | None]

class ShareAcknowledgeResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    current_leader: ReadOnly[ShareAcknowledgeResponseCurrentLeader]

class ShareAcknowledgeResponseCurrentLeader(TypedDict, total=False, closed=True):
    leader_id: ReadOnly[int]
    leader_epoch: ReadOnly[int]

class StreamsGroupHeartbeatRequest(Struct, frozen=True):
    group_id: str
    member_id: str
    member_epoch: int
    endpoint_information_epoch: int
    instance_id: str | None
    rack_id: str | None
    rebalance_timeout: timedelta
    topology: StreamsGroupHeartbeatRequestTopology | None
    active_tasks: tuple[StreamsGroupHeartbeatRequestActiveTask, ...] | None
    standby_tasks: tuple[StreamsGroupHeartbeatRequestActiveTask, ...] | None
    warmup_tasks: tuple[StreamsGroupHeartbeatRequestActiveTask, ...] | None
    process_id: str | None
    user_endpoint: StreamsGroupHeartbeatRequestUserEndpoint | None
    client_tags: tuple[StreamsGroupHeartbeatRequestClientTag, ...] | None
    task_offsets: tuple[StreamsGroupHeartbeatRequestTaskOffset, ...] | None
    task_end_offsets: tuple[StreamsGroupHeartbeatRequestTaskOffset, ...] | None
    shutdown_application: bool

class StreamsGroupHeartbeatRequestTopology(Struct, frozen=True):
    epoch: int
    subtopologies: tuple[StreamsGroupHeartbeatRequestSubtopology, ...]

class StreamsGroupHeartbeatRequestActiveTask(Struct, frozen=True):
    subtopology_id: str
    partitions: tuple[int, ...]

class StreamsGroupHeartbeatRequestUserEndpoint(Struct, frozen=True):
    host: str
    port: int

class StreamsGroupHeartbeatRequestClientTag(Struct, frozen=True):
    key: str
    value: str

class StreamsGroupHeartbeatRequestTaskOffset(Struct, frozen=True):
    subtopology_id: str
    partition: int
    offset: int

class StreamsGroupHeartbeatRequestSubtopology(Struct, frozen=True):
    subtopology_id: str
    source_topics: tuple[str, ...]
    source_topic_regex: tuple[str, ...]
    state_changelog_topics: tuple[StreamsGroupHeartbeatRequestStateChangelogTopic, ...]
    repartition_sink_topics: tuple[str, ...]
    repartition_source_topics: tuple[StreamsGroupHeartbeatRequestStateChangelogTopic, ...]
    copartition_groups: tuple[StreamsGroupHeartbeatRequestCopartitionGroup, ...]

class StreamsGroupHeartbeatRequestStateChangelogTopic(Struct, frozen=True):
    name: str
    partitions: int
    replication_factor: int
    topic_configs: tuple[StreamsGroupHeartbeatRequestClientTag, ...]

class StreamsGroupHeartbeatRequestCopartitionGroup(Struct, frozen=True):
    source_topics: tuple[int, ...]
    source_topic_regex: tuple[int, ...]
    repartition_source_topics: tuple[int, ...]

class StreamsGroupHeartbeatResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    member_id: ReadOnly[str]
    member_epoch: ReadOnly[int]
    heartbeat_interval: ReadOnly[int]
    acceptable_recovery_lag_legacy: ReadOnly[int]  # v0
    task_offset_interval: ReadOnly[int]
    status: ReadOnly[Items[StreamsGroupHeartbeatResponseStatus] | None]
    active_tasks: ReadOnly[Items[StreamsGroupHeartbeatResponseActiveTask] | None]
    standby_tasks: ReadOnly[Items[StreamsGroupHeartbeatResponseActiveTask] | None]
    warmup_tasks: ReadOnly[Items[StreamsGroupHeartbeatResponseActiveTask] | None]
    endpoint_information_epoch: ReadOnly[int]
    partitions_by_user_endpoint: ReadOnly[Items[StreamsGroupHeartbeatResponsePartitionsByUserEndpoint] | None]
    acceptable_recovery_lag: ReadOnly[int]  # v1
    topology_description_required: ReadOnly[bool]  # v1

class StreamsGroupHeartbeatResponseStatus(TypedDict, total=False, closed=True):
    status_code: ReadOnly[int]
    status_detail: ReadOnly[str]

class StreamsGroupHeartbeatResponseActiveTask(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class StreamsGroupHeartbeatResponsePartitionsByUserEndpoint(TypedDict, total=False, closed=True):
    user_endpoint: ReadOnly[StreamsGroupHeartbeatResponseUserEndpoint]
    active_partitions: ReadOnly[Items[StreamsGroupHeartbeatResponseActivePartition]]
    standby_partitions: ReadOnly[Items[StreamsGroupHeartbeatResponseActivePartition]]

class StreamsGroupHeartbeatResponseUserEndpoint(TypedDict, total=False, closed=True):
    host: ReadOnly[str]
    port: ReadOnly[int]

class StreamsGroupHeartbeatResponseActivePartition(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class StreamsGroupDescribeRequest(Struct, frozen=True):
    group_ids: tuple[str, ...]
    include_authorized_operations: bool
    include_topology_description: InSomeVersions[bool]  # v1

class StreamsGroupDescribeResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    groups: ReadOnly[Items[StreamsGroupDescribeResponseGroup]]

class StreamsGroupDescribeResponseGroup(TypedDict, total=False, closed=True):
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    group_id: ReadOnly[str]
    group_state: ReadOnly[str]
    group_epoch: ReadOnly[int]
    assignment_epoch: ReadOnly[int]
    topology: ReadOnly[StreamsGroupDescribeResponseTopology | None]
    members: ReadOnly[Items[StreamsGroupDescribeResponseMember]]
    authorized_operations: ReadOnly[int]
    topology_description: ReadOnly[StreamsGroupDescribeResponseTopologyDescription | None]  # v1
    topology_description_status: ReadOnly[int]  # v1
    assignor_name: ReadOnly[str | None]  # v1

class StreamsGroupDescribeResponseTopology(TypedDict, total=False, closed=True):
    epoch: ReadOnly[int]
    subtopologies: ReadOnly[Items[StreamsGroupDescribeResponseSubtopology] | None]

class StreamsGroupDescribeResponseMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    member_epoch: ReadOnly[int]
    instance_id: ReadOnly[str | None]
    rack_id: ReadOnly[str | None]
    client_id: ReadOnly[str]
    client_host: ReadOnly[str]
    topology_epoch: ReadOnly[int]
    process_id: ReadOnly[str]
    user_endpoint: ReadOnly[StreamsGroupDescribeResponseUserEndpoint | None]
    client_tags: ReadOnly[Items[StreamsGroupDescribeResponseClientTag]]
    task_offsets: ReadOnly[Items[StreamsGroupDescribeResponseTaskOffset]]
    task_end_offsets: ReadOnly[Items[StreamsGroupDescribeResponseTaskOffset]]
    assignment: ReadOnly[StreamsGroupDescribeResponseAssignment]
    target_assignment: ReadOnly[StreamsGroupDescribeResponseAssignment]
    is_classic: ReadOnly[bool]

class StreamsGroupDescribeResponseTopologyDescription(TypedDict, total=False, closed=True):
    subtopologies: ReadOnly[Items[StreamsGroupDescribeResponseTopologyDescriptionSubtopology]]
    global_stores: ReadOnly[Items[StreamsGroupDescribeResponseGlobalStore]]

class StreamsGroupDescribeResponseSubtopology(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    source_topics: ReadOnly[Sequence[str]]
    repartition_sink_topics: ReadOnly[Sequence[str]]
    state_changelog_topics: ReadOnly[Items[StreamsGroupDescribeResponseStateChangelogTopic]]
    repartition_source_topics: ReadOnly[Items[StreamsGroupDescribeResponseStateChangelogTopic]]

class StreamsGroupDescribeResponseUserEndpoint(TypedDict, total=False, closed=True):
    host: ReadOnly[str]
    port: ReadOnly[int]

class StreamsGroupDescribeResponseClientTag(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    value: ReadOnly[str]

class StreamsGroupDescribeResponseTaskOffset(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    partition: ReadOnly[int]
    offset: ReadOnly[int]

class StreamsGroupDescribeResponseAssignment(TypedDict, total=False, closed=True):
    active_tasks: ReadOnly[Items[StreamsGroupDescribeResponseActiveTask]]
    standby_tasks: ReadOnly[Items[StreamsGroupDescribeResponseActiveTask]]
    warmup_tasks: ReadOnly[Items[StreamsGroupDescribeResponseActiveTask]]

class StreamsGroupDescribeResponseTopologyDescriptionSubtopology(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    nodes: ReadOnly[Items[StreamsGroupDescribeResponseNode]]

class StreamsGroupDescribeResponseGlobalStore(TypedDict, total=False, closed=True):
    source: ReadOnly[StreamsGroupDescribeResponseNode]
    processor: ReadOnly[StreamsGroupDescribeResponseNode]

class StreamsGroupDescribeResponseStateChangelogTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[int]
    replication_factor: ReadOnly[int]
    topic_configs: ReadOnly[Items[StreamsGroupDescribeResponseClientTag]]

class StreamsGroupDescribeResponseActiveTask(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class StreamsGroupDescribeResponseNode(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    node_type: ReadOnly[int]
    source_topics: ReadOnly[Sequence[str]]
    sink_topic: ReadOnly[str | None]
    stores: ReadOnly[Sequence[str]]
    successors: ReadOnly[Sequence[str]]

class DescribeShareGroupOffsetsRequest(Struct, frozen=True):
    groups: tuple[DescribeShareGroupOffsetsRequestGroup, ...]

class DescribeShareGroupOffsetsRequestGroup(Struct, frozen=True):
    group_id: str
    topics: tuple[DescribeShareGroupOffsetsRequestTopic, ...] | None

class DescribeShareGroupOffsetsRequestTopic(Struct, frozen=True):
    topic_name: str
    partitions: tuple[int, ...]

class DescribeShareGroupOffsetsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    groups: ReadOnly[Items[DescribeShareGroupOffsetsResponseGroup]]

class DescribeShareGroupOffsetsResponseGroup(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Items[DescribeShareGroupOffsetsResponseTopic]]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DescribeShareGroupOffsetsResponseTopic(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Items[DescribeShareGroupOffsetsResponsePartition]]

class DescribeShareGroupOffsetsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    start_offset: ReadOnly[int]
    leader_epoch: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    lag: ReadOnly[int]  # v1

class AlterShareGroupOffsetsRequest(Struct, frozen=True):
    group_id: str
    topics: tuple[AlterShareGroupOffsetsRequestTopic, ...]

class AlterShareGroupOffsetsRequestTopic(Struct, frozen=True):
    topic_name: str
    partitions: tuple[AlterShareGroupOffsetsRequestPartition, ...]

class AlterShareGroupOffsetsRequestPartition(Struct, frozen=True):
    partition_index: int
    start_offset: int

class AlterShareGroupOffsetsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    responses: ReadOnly[Items[AlterShareGroupOffsetsResponseResponse]]

class AlterShareGroupOffsetsResponseResponse(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Items[AlterShareGroupOffsetsResponsePartition]]

class AlterShareGroupOffsetsResponsePartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]

class DeleteShareGroupOffsetsRequest(Struct, frozen=True):
    group_id: str
    topics: tuple[DeleteShareGroupOffsetsRequestTopic, ...]

class DeleteShareGroupOffsetsRequestTopic(Struct, frozen=True):
    topic_name: str

class DeleteShareGroupOffsetsResponse(TypedDict, total=False, closed=True):
    throttle_time: ReadOnly[int]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
    responses: ReadOnly[Items[DeleteShareGroupOffsetsResponseResponse]]

class DeleteShareGroupOffsetsResponseResponse(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    topic_id: ReadOnly[UUID | bytes | None]
    error_code: ReadOnly[ErrorCode]
    error_message: ReadOnly[str | None]
