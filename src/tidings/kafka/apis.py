"""The table of the APIs and versions that the broker supports, with their handlers.

The ApiVersions response, request dispatch and docs/reference/kafka-support.md are all derived
from it. To add an API, write a handler and add a row here. Two APIs have a fast path that bypasses
their rows: typical Produce requests go to `tidings.kafka.server.produce_rounds`, and typical Fetch
requests to `fetch_fast_path`. Both give the same responses, but faster;
`tidings.kafka.state.fast_paths` says when they are open.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers import (
    acls,
    api_versions,
    classic_groups,
    client_quotas,
    cluster,
    config_resources,
    configs,
    consumer_groups,
    controller,
    delegation_tokens,
    delete_records,
    fetch,
    find_coordinator,
    group_admin,
    leader_epochs,
    list_offsets,
    log_dirs,
    metadata,
    offset_for_leader_epoch,
    offsets,
    produce,
    reassignments,
    sasl,
    share_fetch,
    share_groups,
    streams_groups,
    topics,
    transaction_admin,
    transactions,
    users,
)
from tidings.kafka.handlers.pending_append import PendingAppend
from tidings.protocol.wire.codec import (
    API_VERSIONS_KEY,
    FETCH_KEY,
    METADATA_KEY,
    PRODUCE_KEY,
    Buffers,
    Encoded,
)

if TYPE_CHECKING:
    from tidings.kafka.messages import ApiVersionsRequest, ApiVersionsResponse

type ResponseBody = Mapping[str, object] | Encoded | None
"""A response body: encoded buffers, or a version-independent mapping of kio field names to values.

None means that the client expects no response.
"""

type Handler[Request, Response] = Callable[
    [Broker, Context, Request], Awaitable[Response | Encoded | None]
]
"""An API handler. The request has only the fields that exist in its API version."""

type BurstHandler[Request, Response] = Callable[
    [Broker, Context, Sequence[Request]], Awaitable[Sequence[Response]]
]
"""Handles consecutive same-version requests from one connection, and returns a response for each.

Requests may share a response object, which is then encoded once.
"""

type Respond = Callable[[Encoded | None], Buffers]
"""Builds a complete response by prepending the size and header to a body."""

type Begin[Request] = Callable[[Broker, Context, Request, Respond], PendingAppend[Buffers]]
"""Starts handling a request inline, without an asyncio task.

The returned object provides the complete response once it is ready.
"""


class Api[Request = Any, Response = Mapping[str, object]](msgspec.Struct, frozen=True):
    """One supported API.

    For each row of the table, `mypy_plugin.py` sets the type parameters to the messages of
    `module`. So the handler of another API is a type error.
    """

    key: int
    """The API key."""

    module: str
    """The API's module name in kio."""

    lowest: int
    """The lowest supported version."""

    highest: int
    """The highest supported version."""

    handler: Handler[Request, Response]

    begin: Begin[Request] | None = None
    """A variant of the handler that runs inline, without an asyncio task.

    It halves the CPU time of Produce requests that cannot join a round.
    """

    burst_handler: BurstHandler[Request, Response] | None = None
    """A variant of the handler that processes a connection's queued requests together."""

    advertised_from: int | None = None
    """The lowest version in the ApiVersions response, if it is below `lowest`.

    Some clients disable features if a broker does not list an old version. A version that is only
    advertised is rejected like any other unsupported version.
    """

    is_pipelined: bool = False
    """Whether several requests of this API, on one connection, are handled concurrently.

    The handler ends `Context.turn` once its effects are ordered; only then does the next request
    start.
    """

    only_reads: bool = False
    """Whether requests are read-only and may wait, so they can be dropped on a disconnect."""

    carries_records: bool = False
    """Whether requests contain records, and therefore have a higher size limit."""

    def serves(self, version: int) -> bool:
        """Whether this version is supported."""
        return self.lowest <= version <= self.highest


async def _api_versions(
    broker: Broker, context: Context, request: ApiVersionsRequest
) -> ApiVersionsResponse:
    if error := api_versions.check(request, broker.cluster_id):
        return api_versions.body((), error)
    software_name = getattr(request, "client_software_name", "")
    broker.early_joiners.note(context.client.host, context.client_id, software_name)
    context.turn.needs_hidden_epoch = leader_epochs.needs_hidden_epoch(
        api_versions.software_of(request), context.api_version
    )
    # Without an epoch, librdkafka 2.4 to 2.6 would validate its offsets after each Metadata
    # response, and stop reading until the order store has confirmed them.
    skips_validation = context.turn.needs_hidden_epoch and broker.brokers.hides_leader_epochs
    ranges = (
        (api.key, advertised(api), api.highest)
        for api in APIS
        if not (skips_validation and api.key == OFFSET_FOR_LEADER_EPOCH_KEY)
    )
    return api_versions.body(ranges, version=context.api_version)


def advertised(api: Api) -> int:
    """Return the lowest version that the ApiVersions response advertises for an API."""
    return api.lowest if api.advertised_from is None else api.advertised_from


SASL_HANDSHAKE_KEY = 17
OFFSET_FOR_LEADER_EPOCH_KEY = 23
SASL_AUTHENTICATE_KEY = 36

APIS: tuple[Api, ...] = (
    # librdkafka disables compression unless the broker lists Produce v0.
    Api(
        PRODUCE_KEY,
        "produce",
        3,
        13,
        produce.produce,
        advertised_from=0,
        begin=produce.begin,
        is_pipelined=True,
        carries_records=True,
    ),
    Api(FETCH_KEY, "fetch", 4, 18, fetch.fetch, only_reads=True),
    Api(2, "list_offsets", 0, 11, list_offsets.list_offsets, only_reads=True),
    Api(METADATA_KEY, "metadata", 0, 13, metadata.metadata),
    Api(8, "offset_commit", 1, 10, offsets.offset_commit, burst_handler=offsets.offset_commits),
    Api(9, "offset_fetch", 1, 10, offsets.offset_fetch),
    Api(10, "find_coordinator", 0, 6, find_coordinator.find_coordinator),
    Api(11, "join_group", 0, 9, classic_groups.join_group),
    Api(12, "heartbeat", 0, 4, classic_groups.heartbeat),
    Api(13, "leave_group", 0, 5, classic_groups.leave_group),
    Api(14, "sync_group", 0, 5, classic_groups.sync_group),
    Api(15, "describe_groups", 0, 6, group_admin.describe_groups),
    Api(16, "list_groups", 0, 5, group_admin.list_groups),
    Api(SASL_HANDSHAKE_KEY, "sasl_handshake", 0, 1, sasl.sasl_handshake),
    Api(API_VERSIONS_KEY, "api_versions", 0, 5, _api_versions),
    Api(19, "create_topics", 0, 7, topics.create_topics),
    Api(20, "delete_topics", 0, 6, topics.delete_topics),
    Api(21, "delete_records", 0, 2, delete_records.delete_records),
    Api(22, "init_producer_id", 0, 5, transactions.init_producer_id),
    Api(
        OFFSET_FOR_LEADER_EPOCH_KEY,
        "offset_for_leader_epoch",
        2,
        4,
        offset_for_leader_epoch.offset_for_leader_epoch,
    ),
    Api(24, "add_partitions_to_txn", 0, 3, transactions.add_partitions_to_txn),
    Api(25, "add_offsets_to_txn", 0, 4, transactions.add_offsets_to_txn),
    Api(26, "end_txn", 0, 5, transactions.end_txn),
    Api(27, "write_txn_markers", 1, 2, transactions.write_txn_markers),
    Api(28, "txn_offset_commit", 0, 6, transactions.txn_offset_commit),
    Api(29, "describe_acls", 0, 3, acls.describe_acls),
    Api(30, "create_acls", 0, 3, acls.create_acls),
    Api(31, "delete_acls", 0, 3, acls.delete_acls),
    Api(32, "describe_configs", 0, 4, configs.describe_configs),
    Api(33, "alter_configs", 0, 2, configs.alter_configs),
    Api(34, "alter_replica_log_dirs", 1, 2, log_dirs.alter_replica_log_dirs),
    Api(35, "describe_log_dirs", 0, 5, log_dirs.describe_log_dirs),
    Api(SASL_AUTHENTICATE_KEY, "sasl_authenticate", 0, 2, sasl.sasl_authenticate),
    Api(37, "create_partitions", 0, 3, topics.create_partitions),
    Api(38, "create_delegation_token", 1, 3, delegation_tokens.refuse),
    Api(39, "renew_delegation_token", 1, 2, delegation_tokens.refuse),
    Api(40, "expire_delegation_token", 1, 2, delegation_tokens.refuse),
    Api(41, "describe_delegation_token", 1, 3, delegation_tokens.refuse),
    Api(42, "delete_groups", 0, 3, group_admin.delete_groups),
    Api(43, "elect_leaders", 0, 2, reassignments.elect_leaders),
    Api(44, "incremental_alter_configs", 0, 1, configs.incremental_alter_configs),
    Api(45, "alter_partition_reassignments", 0, 1, reassignments.alter_partition_reassignments),
    Api(46, "list_partition_reassignments", 0, 0, reassignments.list_partition_reassignments),
    Api(47, "offset_delete", 0, 0, offsets.offset_delete),
    Api(48, "describe_client_quotas", 0, 1, client_quotas.describe_client_quotas),
    Api(49, "alter_client_quotas", 0, 1, client_quotas.alter_client_quotas),
    Api(50, "describe_user_scram_credentials", 0, 0, users.describe_user_scram_credentials),
    Api(51, "alter_user_scram_credentials", 0, 0, users.alter_user_scram_credentials),
    Api(55, "describe_quorum", 0, 2, controller.describe_quorum),
    Api(57, "update_features", 0, 2, controller.update_features),
    Api(60, "describe_cluster", 0, 2, cluster.describe_cluster),
    Api(61, "describe_producers", 0, 0, transaction_admin.describe_producers),
    Api(64, "unregister_broker", 0, 0, controller.unregister_broker),
    Api(65, "describe_transactions", 0, 0, transaction_admin.describe_transactions),
    Api(66, "list_transactions", 0, 2, transaction_admin.list_transactions),
    Api(68, "consumer_group_heartbeat", 0, 1, consumer_groups.consumer_group_heartbeat),
    Api(69, "consumer_group_describe", 0, 1, consumer_groups.consumer_group_describe),
    Api(74, "list_config_resources", 0, 1, config_resources.list_config_resources),
    Api(75, "describe_topic_partitions", 0, 0, cluster.describe_topic_partitions),
    Api(76, "share_group_heartbeat", 1, 1, share_groups.share_group_heartbeat),
    Api(77, "share_group_describe", 1, 1, share_groups.share_group_describe),
    Api(78, "share_fetch", 1, 2, share_fetch.share_fetch),
    Api(79, "share_acknowledge", 1, 2, share_fetch.share_acknowledge),
    Api(88, "streams_group_heartbeat", 0, 1, streams_groups.streams_group_heartbeat),
    Api(89, "streams_group_describe", 0, 1, streams_groups.streams_group_describe),
    Api(90, "describe_share_group_offsets", 0, 1, share_groups.describe_share_group_offsets),
    Api(91, "alter_share_group_offsets", 0, 0, share_groups.alter_share_group_offsets),
    Api(92, "delete_share_group_offsets", 0, 0, share_groups.delete_share_group_offsets),
)

API_OF_KEY = {api.key: api for api in APIS}
