"""The messages of the client, in all the versions of `tidings.client.connection.VERSIONS`.

A request is a dictionary, and a response is an object. `make generated` writes this file. It does
not exist at run time, so import it under `TYPE_CHECKING`.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import ReadOnly
from uuid import UUID

from msgspec import Struct
from typing_extensions import TypedDict

class InSomeVersions[T]:
    """Marks an attribute that some versions lack. Read it with `getattr` and a default."""

class AlterClientQuotasRequest(TypedDict, total=False, closed=True):
    entries: ReadOnly[Sequence[AlterClientQuotasRequestEntry]]
    validate_only: ReadOnly[bool]

class AlterClientQuotasRequestEntry(TypedDict, total=False, closed=True):
    entity: ReadOnly[Sequence[AlterClientQuotasRequestEntity]]
    ops: ReadOnly[Sequence[AlterClientQuotasRequestOp]]

class AlterClientQuotasRequestEntity(TypedDict, total=False, closed=True):
    entity_type: ReadOnly[str]
    entity_name: ReadOnly[str | None]

class AlterClientQuotasRequestOp(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    value: ReadOnly[float]
    remove: ReadOnly[bool]

class AlterClientQuotasResponse(Struct, frozen=True):
    throttle_time: timedelta
    entries: tuple[AlterClientQuotasResponseEntry, ...]

class AlterClientQuotasResponseEntry(Struct, frozen=True):
    error_code: int
    error_message: str | None
    entity: tuple[AlterClientQuotasResponseEntity, ...]

class AlterClientQuotasResponseEntity(Struct, frozen=True):
    entity_type: str
    entity_name: str | None

class AlterShareGroupOffsetsRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Sequence[AlterShareGroupOffsetsRequestTopic]]

class AlterShareGroupOffsetsRequestTopic(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Sequence[AlterShareGroupOffsetsRequestPartition]]

class AlterShareGroupOffsetsRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    start_offset: ReadOnly[int]

class AlterShareGroupOffsetsResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    responses: tuple[AlterShareGroupOffsetsResponseResponse, ...]

class AlterShareGroupOffsetsResponseResponse(Struct, frozen=True):
    topic_name: str
    topic_id: UUID | None
    partitions: tuple[AlterShareGroupOffsetsResponsePartition, ...]

class AlterShareGroupOffsetsResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int
    error_message: str | None

class AlterUserScramCredentialsRequest(TypedDict, total=False, closed=True):
    deletions: ReadOnly[Sequence[AlterUserScramCredentialsRequestDeletion]]
    upsertions: ReadOnly[Sequence[AlterUserScramCredentialsRequestUpsertion]]

class AlterUserScramCredentialsRequestDeletion(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    mechanism: ReadOnly[int]

class AlterUserScramCredentialsRequestUpsertion(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    mechanism: ReadOnly[int]
    iterations: ReadOnly[int]
    salt: ReadOnly[bytes]
    salted_password: ReadOnly[bytes]

class AlterUserScramCredentialsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[AlterUserScramCredentialsResponseResult, ...]

class AlterUserScramCredentialsResponseResult(Struct, frozen=True):
    user: str
    error_code: int
    error_message: str | None

class ApiVersionsRequest(TypedDict, total=False, closed=True):
    ...

class ApiVersionsResponse(Struct, frozen=True):
    error_code: int
    api_keys: tuple[ApiVersionsResponseApiKey, ...]

class ApiVersionsResponseApiKey(Struct, frozen=True):
    api_key: int
    min_version: int
    max_version: int

class ConsumerGroupDescribeRequest(TypedDict, total=False, closed=True):
    group_ids: ReadOnly[Sequence[str]]
    include_authorized_operations: ReadOnly[bool]

class ConsumerGroupDescribeResponse(Struct, frozen=True):
    throttle_time: timedelta
    groups: tuple[ConsumerGroupDescribeResponseGroup, ...]

class ConsumerGroupDescribeResponseGroup(Struct, frozen=True):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    assignor_name: str
    members: tuple[ConsumerGroupDescribeResponseMember, ...]
    authorized_operations: int

class ConsumerGroupDescribeResponseMember(Struct, frozen=True):
    member_id: str
    instance_id: str | None
    rack_id: str | None
    member_epoch: int
    client_id: str
    client_host: str
    subscribed_topic_names: tuple[str, ...]
    subscribed_topic_regex: str | None
    assignment: ConsumerGroupDescribeResponseAssignment
    target_assignment: ConsumerGroupDescribeResponseAssignment

class ConsumerGroupDescribeResponseAssignment(Struct, frozen=True):
    topic_partitions: tuple[ConsumerGroupDescribeResponseTopicPartition, ...]

class ConsumerGroupDescribeResponseTopicPartition(Struct, frozen=True):
    topic_id: UUID | None
    topic_name: str
    partitions: tuple[int, ...]

class ConsumerGroupHeartbeatRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    member_id: ReadOnly[str]
    member_epoch: ReadOnly[int]
    instance_id: ReadOnly[str | None]
    rack_id: ReadOnly[str | None]
    rebalance_timeout: ReadOnly[int]
    subscribed_topic_names: ReadOnly[Sequence[str] | None]
    subscribed_topic_regex: ReadOnly[str | None]
    server_assignor: ReadOnly[str | None]
    topic_partitions: ReadOnly[Sequence[ConsumerGroupHeartbeatRequestTopicPartition] | None]

class ConsumerGroupHeartbeatRequestTopicPartition(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Sequence[int]]

class ConsumerGroupHeartbeatResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    member_id: str | None
    member_epoch: int
    heartbeat_interval: timedelta
    assignment: ConsumerGroupHeartbeatResponseAssignment | None

class ConsumerGroupHeartbeatResponseAssignment(Struct, frozen=True):
    topic_partitions: tuple[ConsumerGroupHeartbeatResponseTopicPartition, ...]

class ConsumerGroupHeartbeatResponseTopicPartition(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[int, ...]

class CreateAclsRequest(TypedDict, total=False, closed=True):
    creations: ReadOnly[Sequence[CreateAclsRequestCreation]]

class CreateAclsRequestCreation(TypedDict, total=False, closed=True):
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    resource_pattern_type: ReadOnly[int]
    principal: ReadOnly[str]
    host: ReadOnly[str]
    operation: ReadOnly[int]
    permission_type: ReadOnly[int]

class CreateAclsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[CreateAclsResponseResult, ...]

class CreateAclsResponseResult(Struct, frozen=True):
    error_code: int
    error_message: str | None

class CreatePartitionsRequest(TypedDict, total=False, closed=True):
    topics: ReadOnly[Sequence[CreatePartitionsRequestTopic]]
    timeout: ReadOnly[int]
    validate_only: ReadOnly[bool]

class CreatePartitionsRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    count: ReadOnly[int]
    assignments: ReadOnly[Sequence[CreatePartitionsRequestAssignment] | None]

class CreatePartitionsRequestAssignment(TypedDict, total=False, closed=True):
    broker_ids: ReadOnly[Sequence[int]]

class CreatePartitionsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[CreatePartitionsResponseResult, ...]

class CreatePartitionsResponseResult(Struct, frozen=True):
    name: str
    error_code: int
    error_message: str | None

class CreateTopicsRequest(TypedDict, total=False, closed=True):
    topics: ReadOnly[Sequence[CreateTopicsRequestTopic]]
    timeout: ReadOnly[int]
    validate_only: ReadOnly[bool]

class CreateTopicsRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    num_partitions: ReadOnly[int]
    replication_factor: ReadOnly[int]
    assignments: ReadOnly[Sequence[CreateTopicsRequestAssignment]]
    configs: ReadOnly[Sequence[CreateTopicsRequestConfig]]

class CreateTopicsRequestAssignment(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    broker_ids: ReadOnly[Sequence[int]]

class CreateTopicsRequestConfig(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    value: ReadOnly[str | None]

class CreateTopicsResponse(Struct, frozen=True):
    throttle_time: timedelta
    topics: tuple[CreateTopicsResponseTopic, ...]

class CreateTopicsResponseTopic(Struct, frozen=True):
    name: str
    error_code: int
    error_message: str | None
    num_partitions: InSomeVersions[int]  # v5 to v7
    replication_factor: InSomeVersions[int]  # v5 to v7
    configs: InSomeVersions[tuple[CreateTopicsResponseConfig, ...] | None]  # v5 to v7
    topic_config_error_code: InSomeVersions[int]  # v5 to v7
    topic_id: InSomeVersions[UUID | None]  # v7

class CreateTopicsResponseConfig(Struct, frozen=True):
    name: str
    value: str | None
    read_only: bool
    config_source: int
    is_sensitive: bool

class DeleteAclsRequest(TypedDict, total=False, closed=True):
    filters: ReadOnly[Sequence[DeleteAclsRequestFilter]]

class DeleteAclsRequestFilter(TypedDict, total=False, closed=True):
    resource_type_filter: ReadOnly[int]
    resource_name_filter: ReadOnly[str | None]
    pattern_type_filter: ReadOnly[int]
    principal_filter: ReadOnly[str | None]
    host_filter: ReadOnly[str | None]
    operation: ReadOnly[int]
    permission_type: ReadOnly[int]

class DeleteAclsResponse(Struct, frozen=True):
    throttle_time: timedelta
    filter_results: tuple[DeleteAclsResponseFilterResult, ...]

class DeleteAclsResponseFilterResult(Struct, frozen=True):
    error_code: int
    error_message: str | None
    matching_acls: tuple[DeleteAclsResponseMatchingAcl, ...]

class DeleteAclsResponseMatchingAcl(Struct, frozen=True):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

class DeleteGroupsRequest(TypedDict, total=False, closed=True):
    groups_names: ReadOnly[Sequence[str]]

class DeleteGroupsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[DeleteGroupsResponseResult, ...]

class DeleteGroupsResponseResult(Struct, frozen=True):
    group_id: str
    error_code: int

class DeleteRecordsRequest(TypedDict, total=False, closed=True):
    topics: ReadOnly[Sequence[DeleteRecordsRequestTopic]]
    timeout: ReadOnly[int]

class DeleteRecordsRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Sequence[DeleteRecordsRequestPartition]]

class DeleteRecordsRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    offset: ReadOnly[int]

class DeleteRecordsResponse(Struct, frozen=True):
    throttle_time: timedelta
    topics: tuple[DeleteRecordsResponseTopic, ...]

class DeleteRecordsResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[DeleteRecordsResponsePartition, ...]

class DeleteRecordsResponsePartition(Struct, frozen=True):
    partition_index: int
    low_watermark: int
    error_code: int

class DeleteShareGroupOffsetsRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Sequence[DeleteShareGroupOffsetsRequestTopic]]

class DeleteShareGroupOffsetsRequestTopic(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]

class DeleteShareGroupOffsetsResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    responses: tuple[DeleteShareGroupOffsetsResponseResponse, ...]

class DeleteShareGroupOffsetsResponseResponse(Struct, frozen=True):
    topic_name: str
    topic_id: UUID | None
    error_code: int
    error_message: str | None

class DeleteTopicsRequest(TypedDict, total=False, closed=True):
    topic_names: ReadOnly[Sequence[str]]  # v1 to v5
    timeout: ReadOnly[int]
    topics: ReadOnly[Sequence[DeleteTopicsRequestTopic]]  # v6

class DeleteTopicsRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str | None]
    topic_id: ReadOnly[UUID | bytes | None]

class DeleteTopicsResponse(Struct, frozen=True):
    throttle_time: timedelta
    responses: tuple[DeleteTopicsResponseResponse, ...]

class DeleteTopicsResponseResponse(Struct, frozen=True):
    name: str | None  # None only in v6
    error_code: int
    error_message: InSomeVersions[str | None]  # v5 to v6
    topic_id: InSomeVersions[UUID | None]  # v6

class DescribeAclsRequest(TypedDict, total=False, closed=True):
    resource_type_filter: ReadOnly[int]
    resource_name_filter: ReadOnly[str | None]
    pattern_type_filter: ReadOnly[int]
    principal_filter: ReadOnly[str | None]
    host_filter: ReadOnly[str | None]
    operation: ReadOnly[int]
    permission_type: ReadOnly[int]

class DescribeAclsResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    resources: tuple[DescribeAclsResponseResource, ...]

class DescribeAclsResponseResource(Struct, frozen=True):
    resource_type: int
    resource_name: str
    pattern_type: int
    acls: tuple[DescribeAclsResponseAcl, ...]

class DescribeAclsResponseAcl(Struct, frozen=True):
    principal: str
    host: str
    operation: int
    permission_type: int

class DescribeClientQuotasRequest(TypedDict, total=False, closed=True):
    components: ReadOnly[Sequence[DescribeClientQuotasRequestComponent]]
    strict: ReadOnly[bool]

class DescribeClientQuotasRequestComponent(TypedDict, total=False, closed=True):
    entity_type: ReadOnly[str]
    match_type: ReadOnly[int]
    match: ReadOnly[str | None]

class DescribeClientQuotasResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    entries: tuple[DescribeClientQuotasResponseEntry, ...] | None

class DescribeClientQuotasResponseEntry(Struct, frozen=True):
    entity: tuple[DescribeClientQuotasResponseEntity, ...]
    values: tuple[DescribeClientQuotasResponseValue, ...]

class DescribeClientQuotasResponseEntity(Struct, frozen=True):
    entity_type: str
    entity_name: str | None

class DescribeClientQuotasResponseValue(Struct, frozen=True):
    key: str
    value: float

class DescribeClusterRequest(TypedDict, total=False, closed=True):
    include_cluster_authorized_operations: ReadOnly[bool]
    endpoint_type: ReadOnly[int]  # v1

class DescribeClusterResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    cluster_id: str
    controller_id: int
    brokers: tuple[DescribeClusterResponseBroker, ...]
    cluster_authorized_operations: int
    endpoint_type: InSomeVersions[int]  # v1

class DescribeClusterResponseBroker(Struct, frozen=True):
    broker_id: int
    host: str
    port: int
    rack: str | None

class DescribeConfigsRequest(TypedDict, total=False, closed=True):
    resources: ReadOnly[Sequence[DescribeConfigsRequestResource]]
    include_synonyms: ReadOnly[bool]
    include_documentation: ReadOnly[bool]  # v3 to v4

class DescribeConfigsRequestResource(TypedDict, total=False, closed=True):
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    configuration_keys: ReadOnly[Sequence[str] | None]

class DescribeConfigsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[DescribeConfigsResponseResult, ...]

class DescribeConfigsResponseResult(Struct, frozen=True):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str
    configs: tuple[DescribeConfigsResponseConfig, ...]

class DescribeConfigsResponseConfig(Struct, frozen=True):
    name: str
    value: str | None
    read_only: bool
    config_source: int
    is_sensitive: bool
    synonyms: tuple[DescribeConfigsResponseSynonym, ...]
    config_type: InSomeVersions[int]  # v3 to v4
    documentation: InSomeVersions[str | None]  # v3 to v4

class DescribeConfigsResponseSynonym(Struct, frozen=True):
    name: str
    value: str | None
    source: int

class DescribeGroupsRequest(TypedDict, total=False, closed=True):
    groups: ReadOnly[Sequence[str]]
    include_authorized_operations: ReadOnly[bool]  # v3 to v5

class DescribeGroupsResponse(Struct, frozen=True):
    groups: tuple[DescribeGroupsResponseGroup, ...]
    throttle_time: InSomeVersions[timedelta]  # v1 to v5

class DescribeGroupsResponseGroup(Struct, frozen=True):
    error_code: int
    group_id: str
    group_state: str
    protocol_type: str
    protocol_data: str
    members: tuple[DescribeGroupsResponseMember, ...]
    authorized_operations: InSomeVersions[int]  # v3 to v5

class DescribeGroupsResponseMember(Struct, frozen=True):
    member_id: str
    client_id: str
    client_host: str
    member_metadata: bytes
    member_assignment: bytes
    group_instance_id: InSomeVersions[str | None]  # v4 to v5

class DescribeLogDirsRequest(TypedDict, total=False, closed=True):
    topics: ReadOnly[Sequence[DescribeLogDirsRequestTopic] | None]

class DescribeLogDirsRequestTopic(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class DescribeLogDirsResponse(Struct, frozen=True):
    throttle_time: timedelta
    results: tuple[DescribeLogDirsResponseResult, ...]
    error_code: InSomeVersions[int]  # v3 to v4

class DescribeLogDirsResponseResult(Struct, frozen=True):
    error_code: int
    log_dir: str
    topics: tuple[DescribeLogDirsResponseTopic, ...]
    total_bytes: InSomeVersions[int]  # v4
    usable_bytes: InSomeVersions[int]  # v4

class DescribeLogDirsResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[DescribeLogDirsResponsePartition, ...]

class DescribeLogDirsResponsePartition(Struct, frozen=True):
    partition_index: int
    partition_size: int
    offset_lag: int
    is_future_key: bool

class DescribeShareGroupOffsetsRequest(TypedDict, total=False, closed=True):
    groups: ReadOnly[Sequence[DescribeShareGroupOffsetsRequestGroup]]

class DescribeShareGroupOffsetsRequestGroup(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Sequence[DescribeShareGroupOffsetsRequestTopic] | None]

class DescribeShareGroupOffsetsRequestTopic(TypedDict, total=False, closed=True):
    topic_name: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class DescribeShareGroupOffsetsResponse(Struct, frozen=True):
    throttle_time: timedelta
    groups: tuple[DescribeShareGroupOffsetsResponseGroup, ...]

class DescribeShareGroupOffsetsResponseGroup(Struct, frozen=True):
    group_id: str
    topics: tuple[DescribeShareGroupOffsetsResponseTopic, ...]
    error_code: int
    error_message: str | None

class DescribeShareGroupOffsetsResponseTopic(Struct, frozen=True):
    topic_name: str
    topic_id: UUID | None
    partitions: tuple[DescribeShareGroupOffsetsResponsePartition, ...]

class DescribeShareGroupOffsetsResponsePartition(Struct, frozen=True):
    partition_index: int
    start_offset: int
    leader_epoch: int
    error_code: int
    error_message: str | None
    lag: InSomeVersions[int]  # v1

class DescribeTransactionsRequest(TypedDict, total=False, closed=True):
    transactional_ids: ReadOnly[Sequence[str]]

class DescribeTransactionsResponse(Struct, frozen=True):
    throttle_time: timedelta
    transaction_states: tuple[DescribeTransactionsResponseTransactionState, ...]

class DescribeTransactionsResponseTransactionState(Struct, frozen=True):
    error_code: int
    transactional_id: str
    transaction_state: str
    transaction_timeout: timedelta
    transaction_start_time: datetime | None
    producer_id: int
    producer_epoch: int
    topics: tuple[DescribeTransactionsResponseTopic, ...]

class DescribeTransactionsResponseTopic(Struct, frozen=True):
    topic: str
    partitions: tuple[int, ...]

class DescribeUserScramCredentialsRequest(TypedDict, total=False, closed=True):
    users: ReadOnly[Sequence[DescribeUserScramCredentialsRequestUser] | None]

class DescribeUserScramCredentialsRequestUser(TypedDict, total=False, closed=True):
    name: ReadOnly[str]

class DescribeUserScramCredentialsResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    results: tuple[DescribeUserScramCredentialsResponseResult, ...]

class DescribeUserScramCredentialsResponseResult(Struct, frozen=True):
    user: str
    error_code: int
    error_message: str | None
    credential_infos: tuple[DescribeUserScramCredentialsResponseCredentialInfo, ...]

class DescribeUserScramCredentialsResponseCredentialInfo(Struct, frozen=True):
    mechanism: int
    iterations: int

class FetchRequest(TypedDict, total=False, closed=True):
    replica_id: ReadOnly[int]
    max_wait: ReadOnly[int]
    min_bytes: ReadOnly[int]
    max_bytes: ReadOnly[int]
    isolation_level: ReadOnly[int]
    topics: ReadOnly[Sequence[FetchRequestTopic]]
    session_id: ReadOnly[int]  # v7 to v12
    session_epoch: ReadOnly[int]  # v7 to v12
    forgotten_topics_data: ReadOnly[Sequence[FetchRequestForgottenTopicsData]]  # v7 to v12
    rack_id: ReadOnly[str]  # v11 to v12
    cluster_id: ReadOnly[str | None]  # v12

class FetchRequestTopic(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Sequence[FetchRequestPartition]]

class FetchRequestForgottenTopicsData(TypedDict, total=False, closed=True):
    topic: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class FetchRequestPartition(TypedDict, total=False, closed=True):
    partition: ReadOnly[int]
    fetch_offset: ReadOnly[int]
    partition_max_bytes: ReadOnly[int]
    log_start_offset: ReadOnly[int]  # v5 to v12
    current_leader_epoch: ReadOnly[int]  # v9 to v12
    last_fetched_epoch: ReadOnly[int]  # v12

class FetchResponse(Struct, frozen=True):
    throttle_time: timedelta
    responses: tuple[FetchResponseResponse, ...]
    error_code: InSomeVersions[int]  # v7 to v12
    session_id: InSomeVersions[int]  # v7 to v12

class FetchResponseResponse(Struct, frozen=True):
    topic: str
    partitions: tuple[FetchResponsePartition, ...]

class FetchResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int
    high_watermark: int
    last_stable_offset: int
    aborted_transactions: tuple[FetchResponseAbortedTransaction, ...] | None
    records: bytes | None
    log_start_offset: InSomeVersions[int]  # v5 to v12
    preferred_read_replica: InSomeVersions[int]  # v11 to v12
    diverging_epoch: InSomeVersions[FetchResponseDivergingEpoch]  # v12
    current_leader: InSomeVersions[FetchResponseCurrentLeader]  # v12
    snapshot_id: InSomeVersions[FetchResponseSnapshotId]  # v12

class FetchResponseAbortedTransaction(Struct, frozen=True):
    producer_id: int
    first_offset: int

class FetchResponseDivergingEpoch(Struct, frozen=True):
    epoch: int
    end_offset: int

class FetchResponseCurrentLeader(Struct, frozen=True):
    leader_id: int
    leader_epoch: int

class FetchResponseSnapshotId(Struct, frozen=True):
    end_offset: int
    epoch: int

class FindCoordinatorRequest(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    key_type: ReadOnly[int]  # v1 to v3

class FindCoordinatorResponse(Struct, frozen=True):
    error_code: int
    node_id: int
    host: str
    port: int
    throttle_time: InSomeVersions[timedelta]  # v1 to v3
    error_message: InSomeVersions[str | None]  # v1 to v3

class HeartbeatRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    generation_id: ReadOnly[int]
    member_id: ReadOnly[str]
    group_instance_id: ReadOnly[str | None]  # v3 to v4

class HeartbeatResponse(Struct, frozen=True):
    error_code: int
    throttle_time: InSomeVersions[timedelta]  # v1 to v4

class IncrementalAlterConfigsRequest(TypedDict, total=False, closed=True):
    resources: ReadOnly[Sequence[IncrementalAlterConfigsRequestResource]]
    validate_only: ReadOnly[bool]

class IncrementalAlterConfigsRequestResource(TypedDict, total=False, closed=True):
    resource_type: ReadOnly[int]
    resource_name: ReadOnly[str]
    configs: ReadOnly[Sequence[IncrementalAlterConfigsRequestConfig]]

class IncrementalAlterConfigsRequestConfig(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    config_operation: ReadOnly[int]
    value: ReadOnly[str | None]

class IncrementalAlterConfigsResponse(Struct, frozen=True):
    throttle_time: timedelta
    responses: tuple[IncrementalAlterConfigsResponseResponse, ...]

class IncrementalAlterConfigsResponseResponse(Struct, frozen=True):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str

class InitProducerIdRequest(TypedDict, total=False, closed=True):
    transactional_id: ReadOnly[str | None]
    transaction_timeout: ReadOnly[int]
    producer_id: ReadOnly[int]  # v3 to v4
    producer_epoch: ReadOnly[int]  # v3 to v4

class InitProducerIdResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    producer_id: int
    producer_epoch: int

class JoinGroupRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    session_timeout: ReadOnly[int]
    rebalance_timeout: ReadOnly[int]
    member_id: ReadOnly[str]
    protocol_type: ReadOnly[str]
    protocols: ReadOnly[Sequence[JoinGroupRequestProtocol]]
    group_instance_id: ReadOnly[str | None]  # v5 to v7

class JoinGroupRequestProtocol(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    metadata: ReadOnly[bytes]

class JoinGroupResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    generation_id: int
    protocol_name: str | None  # None only in v7
    leader: str
    member_id: str
    members: tuple[JoinGroupResponseMember, ...]
    protocol_type: InSomeVersions[str | None]  # v7

class JoinGroupResponseMember(Struct, frozen=True):
    member_id: str
    metadata: bytes
    group_instance_id: InSomeVersions[str | None]  # v5 to v7

class LeaveGroupRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    member_id: ReadOnly[str]  # v0 to v2
    members: ReadOnly[Sequence[LeaveGroupRequestMember]]  # v3 to v5

class LeaveGroupRequestMember(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    group_instance_id: ReadOnly[str | None]
    reason: ReadOnly[str | None]  # v5

class LeaveGroupResponse(Struct, frozen=True):
    error_code: int
    throttle_time: InSomeVersions[timedelta]  # v1 to v5
    members: InSomeVersions[tuple[LeaveGroupResponseMember, ...]]  # v3 to v5

class LeaveGroupResponseMember(Struct, frozen=True):
    member_id: str
    group_instance_id: str | None
    error_code: int

class ListGroupsRequest(TypedDict, total=False, closed=True):
    states_filter: ReadOnly[Sequence[str]]  # v4 to v5
    types_filter: ReadOnly[Sequence[str]]  # v5

class ListGroupsResponse(Struct, frozen=True):
    error_code: int
    groups: tuple[ListGroupsResponseGroup, ...]
    throttle_time: InSomeVersions[timedelta]  # v1 to v5

class ListGroupsResponseGroup(Struct, frozen=True):
    group_id: str
    protocol_type: str
    group_state: InSomeVersions[str]  # v4 to v5
    group_type: InSomeVersions[str]  # v5

class ListOffsetsRequest(TypedDict, total=False, closed=True):
    replica_id: ReadOnly[int]
    topics: ReadOnly[Sequence[ListOffsetsRequestTopic]]
    isolation_level: ReadOnly[int]  # v2 to v7

class ListOffsetsRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Sequence[ListOffsetsRequestPartition]]

class ListOffsetsRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    timestamp: ReadOnly[int]
    current_leader_epoch: ReadOnly[int]  # v4 to v7

class ListOffsetsResponse(Struct, frozen=True):
    topics: tuple[ListOffsetsResponseTopic, ...]
    throttle_time: InSomeVersions[timedelta]  # v2 to v7

class ListOffsetsResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[ListOffsetsResponsePartition, ...]

class ListOffsetsResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int
    timestamp: int
    offset: int
    leader_epoch: InSomeVersions[int]  # v4 to v7

class ListTransactionsRequest(TypedDict, total=False, closed=True):
    state_filters: ReadOnly[Sequence[str]]
    producer_id_filters: ReadOnly[Sequence[int]]
    duration_filter: ReadOnly[int]  # v1

class ListTransactionsResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    unknown_state_filters: tuple[str, ...]
    transaction_states: tuple[ListTransactionsResponseTransactionState, ...]

class ListTransactionsResponseTransactionState(Struct, frozen=True):
    transactional_id: str
    producer_id: int
    transaction_state: str

class MetadataRequest(TypedDict, total=False, closed=True):
    topics: ReadOnly[Sequence[MetadataRequestTopic] | None]
    allow_auto_topic_creation: ReadOnly[bool]  # v4 to v12
    include_cluster_authorized_operations: ReadOnly[bool]  # v8 to v10
    include_topic_authorized_operations: ReadOnly[bool]  # v8 to v12

class MetadataRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str | None]  # None only in v10 to v12
    topic_id: ReadOnly[UUID | bytes | None]  # v10 to v12

class MetadataResponse(Struct, frozen=True):
    brokers: tuple[MetadataResponseBroker, ...]
    controller_id: int
    topics: tuple[MetadataResponseTopic, ...]
    cluster_id: InSomeVersions[str | None]  # v2 to v12
    throttle_time: InSomeVersions[timedelta]  # v3 to v12
    cluster_authorized_operations: InSomeVersions[int]  # v8 to v10

class MetadataResponseBroker(Struct, frozen=True):
    node_id: int
    host: str
    port: int
    rack: str | None

class MetadataResponseTopic(Struct, frozen=True):
    error_code: int
    name: str | None  # None only in v12
    is_internal: bool
    partitions: tuple[MetadataResponsePartition, ...]
    topic_authorized_operations: InSomeVersions[int]  # v8 to v12
    topic_id: InSomeVersions[UUID | None]  # v10 to v12

class MetadataResponsePartition(Struct, frozen=True):
    error_code: int
    partition_index: int
    leader_id: int
    replica_nodes: tuple[int, ...]
    isr_nodes: tuple[int, ...]
    offline_replicas: InSomeVersions[tuple[int, ...]]  # v5 to v12
    leader_epoch: InSomeVersions[int]  # v7 to v12

class OffsetCommitRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    generation_id_or_member_epoch: ReadOnly[int]
    member_id: ReadOnly[str]
    retention_time: ReadOnly[int]  # v2 to v4
    topics: ReadOnly[Sequence[OffsetCommitRequestTopic]]
    group_instance_id: ReadOnly[str | None]  # v7 to v9

class OffsetCommitRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Sequence[OffsetCommitRequestPartition]]

class OffsetCommitRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    committed_offset: ReadOnly[int]
    committed_metadata: ReadOnly[str | None]
    committed_leader_epoch: ReadOnly[int]  # v6 to v9

class OffsetCommitResponse(Struct, frozen=True):
    topics: tuple[OffsetCommitResponseTopic, ...]
    throttle_time: InSomeVersions[timedelta]  # v3 to v9

class OffsetCommitResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[OffsetCommitResponsePartition, ...]

class OffsetCommitResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int

class OffsetDeleteRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Sequence[OffsetDeleteRequestTopic]]

class OffsetDeleteRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[Sequence[OffsetDeleteRequestPartition]]

class OffsetDeleteRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]

class OffsetDeleteResponse(Struct, frozen=True):
    error_code: int
    throttle_time: timedelta
    topics: tuple[OffsetDeleteResponseTopic, ...]

class OffsetDeleteResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[OffsetDeleteResponsePartition, ...]

class OffsetDeleteResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int

class OffsetFetchRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]  # v2 to v7
    topics: ReadOnly[Sequence[OffsetFetchRequestTopic] | None]  # v2 to v7
    require_stable: ReadOnly[bool]  # v7 to v8
    groups: ReadOnly[Sequence[OffsetFetchRequestGroup]]  # v8

class OffsetFetchRequestTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partition_indexes: ReadOnly[Sequence[int]]

class OffsetFetchRequestGroup(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    topics: ReadOnly[Sequence[OffsetFetchRequestGroupTopic] | None]

class OffsetFetchRequestGroupTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partition_indexes: ReadOnly[Sequence[int]]

class OffsetFetchResponse(Struct, frozen=True):
    topics: InSomeVersions[tuple[OffsetFetchResponseTopic, ...]]  # v2 to v7
    error_code: InSomeVersions[int]  # v2 to v7
    throttle_time: InSomeVersions[timedelta]  # v3 to v8
    groups: InSomeVersions[tuple[OffsetFetchResponseGroup, ...]]  # v8

class OffsetFetchResponseTopic(Struct, frozen=True):
    name: str
    partitions: tuple[OffsetFetchResponsePartition, ...]

class OffsetFetchResponseGroup(Struct, frozen=True):
    group_id: str
    topics: tuple[OffsetFetchResponseGroupTopic, ...]
    error_code: int

class OffsetFetchResponsePartition(Struct, frozen=True):
    partition_index: int
    committed_offset: int
    metadata: str | None
    error_code: int
    committed_leader_epoch: InSomeVersions[int]  # v5 to v7

class OffsetFetchResponseGroupTopic(Struct, frozen=True):
    name: str
    partitions: tuple[OffsetFetchResponseTopicPartition, ...]

class OffsetFetchResponseTopicPartition(Struct, frozen=True):
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    metadata: str | None
    error_code: int

class ProduceRequest(TypedDict, total=False, closed=True):
    transactional_id: ReadOnly[str | None]
    acks: ReadOnly[int]
    timeout: ReadOnly[int]
    topic_data: ReadOnly[Sequence[ProduceRequestTopicData]]

class ProduceRequestTopicData(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partition_data: ReadOnly[Sequence[ProduceRequestPartitionData]]

class ProduceRequestPartitionData(TypedDict, total=False, closed=True):
    index: ReadOnly[int]
    records: ReadOnly[bytes | None]

class ProduceResponse(Struct, frozen=True):
    responses: tuple[ProduceResponseResponse, ...]
    throttle_time: timedelta
    node_endpoints: InSomeVersions[tuple[ProduceResponseNodeEndpoint, ...]]  # v10 to v11

class ProduceResponseResponse(Struct, frozen=True):
    name: str
    partition_responses: tuple[ProduceResponsePartitionResponse, ...]

class ProduceResponseNodeEndpoint(Struct, frozen=True):
    node_id: int
    host: str
    port: int
    rack: str | None

class ProduceResponsePartitionResponse(Struct, frozen=True):
    index: int
    error_code: int
    base_offset: int
    log_append_time: datetime | None
    log_start_offset: InSomeVersions[int]  # v5 to v11
    record_errors: InSomeVersions[tuple[ProduceResponseRecordError, ...]]  # v8 to v11
    error_message: InSomeVersions[str | None]  # v8 to v11
    current_leader: InSomeVersions[ProduceResponseCurrentLeader]  # v10 to v11

class ProduceResponseRecordError(Struct, frozen=True):
    batch_index: int
    batch_index_error_message: str | None

class ProduceResponseCurrentLeader(Struct, frozen=True):
    leader_id: int
    leader_epoch: int

class SaslAuthenticateRequest(TypedDict, total=False, closed=True):
    auth_bytes: ReadOnly[bytes]

class SaslAuthenticateResponse(Struct, frozen=True):
    error_code: int
    error_message: str | None
    auth_bytes: bytes
    session_lifetime: InSomeVersions[timedelta]  # v1

class SaslHandshakeRequest(TypedDict, total=False, closed=True):
    mechanism: ReadOnly[str]

class SaslHandshakeResponse(Struct, frozen=True):
    error_code: int
    mechanisms: tuple[str, ...]

class ShareFetchRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str | None]
    member_id: ReadOnly[str | None]
    share_session_epoch: ReadOnly[int]
    max_wait: ReadOnly[int]
    min_bytes: ReadOnly[int]
    max_bytes: ReadOnly[int]
    max_records: ReadOnly[int]
    batch_size: ReadOnly[int]
    topics: ReadOnly[Sequence[ShareFetchRequestTopic]]
    forgotten_topics_data: ReadOnly[Sequence[ShareFetchRequestForgottenTopicsData]]

class ShareFetchRequestTopic(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Sequence[ShareFetchRequestPartition]]

class ShareFetchRequestForgottenTopicsData(TypedDict, total=False, closed=True):
    topic_id: ReadOnly[UUID | bytes | None]
    partitions: ReadOnly[Sequence[int]]

class ShareFetchRequestPartition(TypedDict, total=False, closed=True):
    partition_index: ReadOnly[int]
    acknowledgement_batches: ReadOnly[Sequence[ShareFetchRequestAcknowledgementBatch]]

class ShareFetchRequestAcknowledgementBatch(TypedDict, total=False, closed=True):
    first_offset: ReadOnly[int]
    last_offset: ReadOnly[int]
    acknowledge_types: ReadOnly[Sequence[int]]

class ShareFetchResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    acquisition_lock_timeout: timedelta
    responses: tuple[ShareFetchResponseResponse, ...]
    node_endpoints: tuple[ShareFetchResponseNodeEndpoint, ...]

class ShareFetchResponseResponse(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[ShareFetchResponsePartition, ...]

class ShareFetchResponseNodeEndpoint(Struct, frozen=True):
    node_id: int
    host: str
    port: int
    rack: str | None

class ShareFetchResponsePartition(Struct, frozen=True):
    partition_index: int
    error_code: int
    error_message: str | None
    acknowledge_error_code: int
    acknowledge_error_message: str | None
    current_leader: ShareFetchResponseCurrentLeader
    records: bytes
    acquired_records: tuple[ShareFetchResponseAcquiredRecord, ...]

class ShareFetchResponseCurrentLeader(Struct, frozen=True):
    leader_id: int
    leader_epoch: int

class ShareFetchResponseAcquiredRecord(Struct, frozen=True):
    first_offset: int
    last_offset: int
    delivery_count: int

class ShareGroupDescribeRequest(TypedDict, total=False, closed=True):
    group_ids: ReadOnly[Sequence[str]]
    include_authorized_operations: ReadOnly[bool]

class ShareGroupDescribeResponse(Struct, frozen=True):
    throttle_time: timedelta
    groups: tuple[ShareGroupDescribeResponseGroup, ...]

class ShareGroupDescribeResponseGroup(Struct, frozen=True):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    assignor_name: str
    members: tuple[ShareGroupDescribeResponseMember, ...]
    authorized_operations: int

class ShareGroupDescribeResponseMember(Struct, frozen=True):
    member_id: str
    rack_id: str | None
    member_epoch: int
    client_id: str
    client_host: str
    subscribed_topic_names: tuple[str, ...]
    assignment: ShareGroupDescribeResponseAssignment

class ShareGroupDescribeResponseAssignment(Struct, frozen=True):
    topic_partitions: tuple[ShareGroupDescribeResponseTopicPartition, ...]

class ShareGroupDescribeResponseTopicPartition(Struct, frozen=True):
    topic_id: UUID | None
    topic_name: str
    partitions: tuple[int, ...]

class ShareGroupHeartbeatRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    member_id: ReadOnly[str]
    member_epoch: ReadOnly[int]
    rack_id: ReadOnly[str | None]
    subscribed_topic_names: ReadOnly[Sequence[str] | None]

class ShareGroupHeartbeatResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    member_id: str | None
    member_epoch: int
    heartbeat_interval: timedelta
    assignment: ShareGroupHeartbeatResponseAssignment | None

class ShareGroupHeartbeatResponseAssignment(Struct, frozen=True):
    topic_partitions: tuple[ShareGroupHeartbeatResponseTopicPartition, ...]

class ShareGroupHeartbeatResponseTopicPartition(Struct, frozen=True):
    topic_id: UUID | None
    partitions: tuple[int, ...]

class StreamsGroupDescribeRequest(TypedDict, total=False, closed=True):
    group_ids: ReadOnly[Sequence[str]]
    include_authorized_operations: ReadOnly[bool]

class StreamsGroupDescribeResponse(Struct, frozen=True):
    throttle_time: timedelta
    groups: tuple[StreamsGroupDescribeResponseGroup, ...]

class StreamsGroupDescribeResponseGroup(Struct, frozen=True):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    topology: StreamsGroupDescribeResponseTopology | None
    members: tuple[StreamsGroupDescribeResponseMember, ...]
    authorized_operations: int

class StreamsGroupDescribeResponseTopology(Struct, frozen=True):
    epoch: int
    subtopologies: tuple[StreamsGroupDescribeResponseSubtopology, ...] | None

class StreamsGroupDescribeResponseMember(Struct, frozen=True):
    member_id: str
    member_epoch: int
    instance_id: str | None
    rack_id: str | None
    client_id: str
    client_host: str
    topology_epoch: int
    process_id: str
    user_endpoint: StreamsGroupDescribeResponseUserEndpoint | None
    client_tags: tuple[StreamsGroupDescribeResponseClientTag, ...]
    task_offsets: tuple[StreamsGroupDescribeResponseTaskOffset, ...]
    task_end_offsets: tuple[StreamsGroupDescribeResponseTaskOffset, ...]
    assignment: StreamsGroupDescribeResponseAssignment
    target_assignment: StreamsGroupDescribeResponseAssignment
    is_classic: bool

class StreamsGroupDescribeResponseSubtopology(Struct, frozen=True):
    subtopology_id: str
    source_topics: tuple[str, ...]
    repartition_sink_topics: tuple[str, ...]
    state_changelog_topics: tuple[StreamsGroupDescribeResponseStateChangelogTopic, ...]
    repartition_source_topics: tuple[StreamsGroupDescribeResponseStateChangelogTopic, ...]

class StreamsGroupDescribeResponseUserEndpoint(Struct, frozen=True):
    host: str
    port: int

class StreamsGroupDescribeResponseClientTag(Struct, frozen=True):
    key: str
    value: str

class StreamsGroupDescribeResponseTaskOffset(Struct, frozen=True):
    subtopology_id: str
    partition: int
    offset: int

class StreamsGroupDescribeResponseAssignment(Struct, frozen=True):
    active_tasks: tuple[StreamsGroupDescribeResponseActiveTask, ...]
    standby_tasks: tuple[StreamsGroupDescribeResponseActiveTask, ...]
    warmup_tasks: tuple[StreamsGroupDescribeResponseActiveTask, ...]

class StreamsGroupDescribeResponseStateChangelogTopic(Struct, frozen=True):
    name: str
    partitions: int
    replication_factor: int
    topic_configs: tuple[StreamsGroupDescribeResponseClientTag, ...]

class StreamsGroupDescribeResponseActiveTask(Struct, frozen=True):
    subtopology_id: str
    partitions: tuple[int, ...]

class StreamsGroupHeartbeatRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    member_id: ReadOnly[str]
    member_epoch: ReadOnly[int]
    endpoint_information_epoch: ReadOnly[int]
    instance_id: ReadOnly[str | None]
    rack_id: ReadOnly[str | None]
    rebalance_timeout: ReadOnly[int]
    topology: ReadOnly[StreamsGroupHeartbeatRequestTopology | None]
    active_tasks: ReadOnly[Sequence[StreamsGroupHeartbeatRequestActiveTask] | None]
    standby_tasks: ReadOnly[Sequence[StreamsGroupHeartbeatRequestActiveTask] | None]
    warmup_tasks: ReadOnly[Sequence[StreamsGroupHeartbeatRequestActiveTask] | None]
    process_id: ReadOnly[str | None]
    user_endpoint: ReadOnly[StreamsGroupHeartbeatRequestUserEndpoint | None]
    client_tags: ReadOnly[Sequence[StreamsGroupHeartbeatRequestClientTag] | None]
    task_offsets: ReadOnly[Sequence[StreamsGroupHeartbeatRequestTaskOffset] | None]
    task_end_offsets: ReadOnly[Sequence[StreamsGroupHeartbeatRequestTaskOffset] | None]
    shutdown_application: ReadOnly[bool]

class StreamsGroupHeartbeatRequestTopology(TypedDict, total=False, closed=True):
    epoch: ReadOnly[int]
    subtopologies: ReadOnly[Sequence[StreamsGroupHeartbeatRequestSubtopology]]

class StreamsGroupHeartbeatRequestActiveTask(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    partitions: ReadOnly[Sequence[int]]

class StreamsGroupHeartbeatRequestUserEndpoint(TypedDict, total=False, closed=True):
    host: ReadOnly[str]
    port: ReadOnly[int]

class StreamsGroupHeartbeatRequestClientTag(TypedDict, total=False, closed=True):
    key: ReadOnly[str]
    value: ReadOnly[str]

class StreamsGroupHeartbeatRequestTaskOffset(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    partition: ReadOnly[int]
    offset: ReadOnly[int]

class StreamsGroupHeartbeatRequestSubtopology(TypedDict, total=False, closed=True):
    subtopology_id: ReadOnly[str]
    source_topics: ReadOnly[Sequence[str]]
    source_topic_regex: ReadOnly[Sequence[str]]
    state_changelog_topics: ReadOnly[Sequence[StreamsGroupHeartbeatRequestStateChangelogTopic]]
    repartition_sink_topics: ReadOnly[Sequence[str]]
    repartition_source_topics: ReadOnly[Sequence[StreamsGroupHeartbeatRequestStateChangelogTopic]]
    copartition_groups: ReadOnly[Sequence[StreamsGroupHeartbeatRequestCopartitionGroup]]

class StreamsGroupHeartbeatRequestStateChangelogTopic(TypedDict, total=False, closed=True):
    name: ReadOnly[str]
    partitions: ReadOnly[int]
    replication_factor: ReadOnly[int]
    topic_configs: ReadOnly[Sequence[StreamsGroupHeartbeatRequestClientTag]]

class StreamsGroupHeartbeatRequestCopartitionGroup(TypedDict, total=False, closed=True):
    source_topics: ReadOnly[Sequence[int]]
    source_topic_regex: ReadOnly[Sequence[int]]
    repartition_source_topics: ReadOnly[Sequence[int]]

class StreamsGroupHeartbeatResponse(Struct, frozen=True):
    throttle_time: timedelta
    error_code: int
    error_message: str | None
    member_id: str
    member_epoch: int
    heartbeat_interval: timedelta
    acceptable_recovery_lag_legacy: int
    task_offset_interval: timedelta
    status: tuple[StreamsGroupHeartbeatResponseStatus, ...] | None
    active_tasks: tuple[StreamsGroupHeartbeatResponseActiveTask, ...] | None
    standby_tasks: tuple[StreamsGroupHeartbeatResponseActiveTask, ...] | None
    warmup_tasks: tuple[StreamsGroupHeartbeatResponseActiveTask, ...] | None
    endpoint_information_epoch: int
    partitions_by_user_endpoint: tuple[StreamsGroupHeartbeatResponsePartitionsByUserEndpoint, ...] | None

class StreamsGroupHeartbeatResponseStatus(Struct, frozen=True):
    status_code: int
    status_detail: str

class StreamsGroupHeartbeatResponseActiveTask(Struct, frozen=True):
    subtopology_id: str
    partitions: tuple[int, ...]

class StreamsGroupHeartbeatResponsePartitionsByUserEndpoint(Struct, frozen=True):
    user_endpoint: StreamsGroupHeartbeatResponseUserEndpoint
    active_partitions: tuple[StreamsGroupHeartbeatResponseActivePartition, ...]
    standby_partitions: tuple[StreamsGroupHeartbeatResponseActivePartition, ...]

class StreamsGroupHeartbeatResponseUserEndpoint(Struct, frozen=True):
    host: str
    port: int

class StreamsGroupHeartbeatResponseActivePartition(Struct, frozen=True):
    topic: str
    partitions: tuple[int, ...]

class SyncGroupRequest(TypedDict, total=False, closed=True):
    group_id: ReadOnly[str]
    generation_id: ReadOnly[int]
    member_id: ReadOnly[str]
    assignments: ReadOnly[Sequence[SyncGroupRequestAssignment]]
    group_instance_id: ReadOnly[str | None]  # v3 to v5
    protocol_type: ReadOnly[str | None]  # v5
    protocol_name: ReadOnly[str | None]  # v5

class SyncGroupRequestAssignment(TypedDict, total=False, closed=True):
    member_id: ReadOnly[str]
    assignment: ReadOnly[bytes]

class SyncGroupResponse(Struct, frozen=True):
    error_code: int
    assignment: bytes
    throttle_time: InSomeVersions[timedelta]  # v1 to v5
    protocol_type: InSomeVersions[str | None]  # v5
    protocol_name: InSomeVersions[str | None]  # v5
