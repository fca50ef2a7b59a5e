"""DescribeConfigs v0 to v4, IncrementalAlterConfigs v0 to v1, AlterConfigs v0 to v2.

Topics, groups, client metrics subscriptions and brokers have configs. Most broker configs are
static and read-only. `tidings.kafka.configs.cluster_configs` has the dynamic ones.

DescribeConfigs
    v1  the source of a value instead of `is_default`, and synonyms: all of its sources (KIP-226)
    v3  types and, on request, documentation (KIP-569)

The flexible versions (DescribeConfigs v4, IncrementalAlterConfigs v1, AlterConfigs v2) change only
the encoding.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import partial
from itertools import starmap
from typing import TYPE_CHECKING, NamedTuple, NoReturn

import msgspec
from kio.schema.errors import ErrorCode

from tidings.core.topics import Topic
from tidings.errors import UnknownTopicOrPartition
from tidings.inputs.config_type import (
    Config,
    ConfigType,
    InvalidConfig,
    Treatment,
    check_release,
    split_list,
)
from tidings.inputs.topic_configs import TOPIC_CONFIGS, VALIDATION_CONFIGS
from tidings.kafka.broker import Broker, Context
from tidings.kafka.configs.broker_configs import (
    BROKER_CONFIGS,
    CLUSTER_CONFIGS,
    BrokerConfig,
    Start,
    topic_defaults,
)
from tidings.kafka.configs.broker_loggers import change_levels, check_levels, logger_levels
from tidings.kafka.configs.client_metrics import (
    SUBSCRIPTION_CONFIGS,
    parse_subscription_configs,
    subscriptions,
)
from tidings.kafka.configs.cluster_configs import parse_cluster_configs
from tidings.kafka.configs.group_configs import GROUP_CONFIGS, INTERNAL_CONFIGS
from tidings.kafka.handlers.erasure import describe_pass, request_pass
from tidings.kafka.handlers.refusal import (
    NO_ERROR,
    REFUSALS,
    ItemError,
    check_right,
    error_fields,
    repeated,
)
from tidings.kafka.handlers.share_status import describe_share_status
from tidings.kafka.security.rights import (
    ALTER_CLUSTER,
    ALTER_CLUSTER_CONFIGS,
    ALTER_GROUP_CONFIGS,
    ALTER_TOPIC_CONFIGS,
    DESCRIBE_CLUSTER_CONFIGS,
    DESCRIBE_GROUP,
    DESCRIBE_GROUP_CONFIGS,
    DESCRIBE_TOPIC_CONFIGS,
    Right,
)
from tidings.protocol.erasure import ERASURE_RESOURCE
from tidings.protocol.security.acls import CLUSTER_NAME, ResourceType
from tidings.protocol.share_status import SHARE_STATUS_RESOURCE
from tidings.protocol.wire.paced_encoding import EncodedItems, EncodingPace, encode_items
from tidings.protocol.wire.schema import item_class, response_class
from tidings.topics.configs import check_consistent, own_configs, parse_configs, with_synonyms
from tidings.topics.names import name_refusal

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterConfigsRequest,
        AlterConfigsRequestConfig,
        AlterConfigsRequestResource,
        AlterConfigsResponse,
        AlterConfigsResponseResponse,
        CreateTopicsResponseConfig,
        DescribeConfigsRequest,
        DescribeConfigsRequestResource,
        DescribeConfigsResponse,
        DescribeConfigsResponseConfig,
        DescribeConfigsResponseResult,
        DescribeConfigsResponseSynonym,
        IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsRequestConfig,
        IncrementalAlterConfigsRequestResource,
        IncrementalAlterConfigsResponse,
    )


class Resource(IntEnum):
    """Config resource types. The values are Kafka's, except for the last two."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32
    ERASURE = ERASURE_RESOURCE
    SHARE_STATUS = SHARE_STATUS_RESOURCE


_RIGHTS_TO_DESCRIBE: dict[int, Right] = {
    Resource.TOPIC: DESCRIBE_TOPIC_CONFIGS,
    Resource.BROKER: DESCRIBE_CLUSTER_CONFIGS,
    Resource.BROKER_LOGGER: DESCRIBE_CLUSTER_CONFIGS,
    Resource.CLIENT_METRICS: DESCRIBE_CLUSTER_CONFIGS,
    Resource.GROUP: DESCRIBE_GROUP_CONFIGS,
    Resource.ERASURE: ALTER_CLUSTER,
    Resource.SHARE_STATUS: DESCRIBE_GROUP,
}
_RIGHTS_TO_ALTER: dict[int, Right] = {
    Resource.TOPIC: ALTER_TOPIC_CONFIGS,
    Resource.BROKER: ALTER_CLUSTER_CONFIGS,
    Resource.BROKER_LOGGER: ALTER_CLUSTER_CONFIGS,
    Resource.CLIENT_METRICS: ALTER_CLUSTER_CONFIGS,
    Resource.GROUP: ALTER_GROUP_CONFIGS,
    Resource.ERASURE: ALTER_CLUSTER,
}


class _Source(IntEnum):
    """The source of a config value. The values are Kafka's."""

    TOPIC = 1
    BROKER = 2
    CLUSTER = 3
    BROKER_START = 4
    DEFAULT = 5
    LOGGER = 6
    CLIENT_METRICS = 7
    GROUP = 8


class _Operation(IntEnum):
    """An incremental config operation. The values are Kafka's."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class _Value(NamedTuple):
    """A config value, its source, and the config's name in that source."""

    name: str | None
    value: str | None
    source: _Source


# Describing -------------------------------------------------------------------------------------


async def describe_configs(
    broker: Broker, context: Context, request: DescribeConfigsRequest
) -> DescribeConfigsResponse:
    """Describe the configs of topics, groups, this broker, or the cluster's dynamic defaults."""
    await broker.log.barrier()
    if any(resource.resource_type == Resource.BROKER for resource in request.resources):
        await broker.configs.refresh()
    # A resource that is named twice is described once.
    distinct = {
        (resource.resource_type, resource.resource_name, resource.configuration_keys): resource
        for resource in request.resources
    }
    cache: _KnownConfigs = {}
    return {
        "results": (
            await _describe(broker, context, request, resource, cache)
            for resource in distinct.values()
        )
    }


type _KnownConfigs = dict[tuple[frozenset[tuple[str, str]], frozenset[str]], EncodedItems]
"""A cache of encoded topic configs, keyed by the topic's overrides and the requested names.

Most topics have the same configs.
"""

KNOWN_CONFIGS_MAX = 100
"""The maximum size of the per-request `_KnownConfigs` cache."""


async def _describe(
    broker: Broker,
    context: Context,
    request: DescribeConfigsRequest,
    requested: DescribeConfigsRequestResource,
    cache: _KnownConfigs,
) -> DescribeConfigsResponseResult:
    resource: DescribeConfigsResponseResult = {
        "resource_type": requested.resource_type,
        "resource_name": requested.resource_name,
    }
    names = frozenset(requested.configuration_keys or ())
    try:
        configs = await _configs_of(broker, context, requested, names)
    except REFUSALS as refusal:
        return {**resource, **error_fields(refusal)}
    described: DescribeConfigsResponseResult = {**resource, **NO_ERROR}
    topic = broker.log.state.topics.get(requested.resource_name)
    if requested.resource_type != Resource.TOPIC or topic is None:
        return {**described, "configs": _wanted_of(configs, request, names)}
    key = frozenset(topic.configs.items()), names
    encoded = cache.get(key)
    if encoded is None:
        entity = item_class(
            item_class(response_class("describe_configs", context.api_version), "results"),
            "configs",
        )
        encoded = await encode_items(entity, _wanted_of(configs, request, names), EncodingPace())
        if len(cache) < KNOWN_CONFIGS_MAX:
            cache[key] = encoded
    return {**described, "configs": encoded}


def _wanted_of(
    configs: Iterable[DescribeConfigsResponseConfig],
    request: DescribeConfigsRequest,
    names: Collection[str],
) -> Iterator[DescribeConfigsResponseConfig]:
    """Yield the configs listed in `names`, or all configs if `names` is empty."""
    wants_synonyms = getattr(request, "include_synonyms", False)
    wants_documentation = getattr(request, "include_documentation", False)
    for config in configs:
        if names and config["name"] not in names:
            continue
        yield {
            **config,
            "is_default": config["config_source"] == _Source.DEFAULT,
            "synonyms": config["synonyms"] if wants_synonyms else (),
            "documentation": config["documentation"] if wants_documentation else None,
        }


async def _configs_of(
    broker: Broker,
    context: Context,
    resource: DescribeConfigsRequestResource,
    names: Collection[str],
) -> Iterable[DescribeConfigsResponseConfig]:
    """Return a resource's configs. Topic configs are filtered by `names`, unless it is empty."""
    _check_right(context, _RIGHTS_TO_DESCRIBE, resource)
    name = resource.resource_name
    match resource.resource_type:
        case Resource.TOPIC:
            return describe_topic_configs(broker, _topic(broker, name).configs, names)
        case Resource.BROKER if not name:
            return [
                _described(CLUSTER_CONFIGS[name], [_Value(name, value, _Source.CLUSTER)])
                for name, value in sorted(broker.configs.defaults.items())
            ]
        case Resource.BROKER:
            _check_broker(broker, name)
            own = (
                node for node in broker.brokers.live(context.listener) if str(node.node_id) == name
            )
            rack = next((node.rack for node in own), None)
            start = Start(broker.configs.settings, context.listener, rack)
            return [
                _broker_config(config, start, dynamic)
                for config in BROKER_CONFIGS.values()
                if (dynamic := _dynamic_values(broker, config.name)) or not config.is_dynamic_only
            ]
        case Resource.BROKER_LOGGER:
            _check_broker(broker, name)
            return [_described_logger(*pair) for pair in logger_levels().items()]
        case Resource.CLIENT_METRICS:
            return _describe_subscription(broker, _required_name(resource, "subscription"))
        case Resource.GROUP:
            return _describe_group(broker, _required_name(resource, "group"))
        case Resource.ERASURE:
            status, tables = await describe_pass(broker, name)
            return [_described_status(status), *(_described_text("table", t) for t in tables)]
        case Resource.SHARE_STATUS:
            group_id = _required_name(resource, "group")
            return [_described_status(await describe_share_status(broker, context, group_id))]
        case other:
            raise _unknown_resource(other)


def _described_status(status: msgspec.Struct) -> DescribeConfigsResponseConfig:
    return _described_text("status", msgspec.json.encode(status).decode())


def _described_text(name: str, value: str) -> DescribeConfigsResponseConfig:
    return {
        "name": name,
        "value": value,
        "read_only": True,
        "config_source": 0,
        "is_sensitive": False,
        "synonyms": [],
        "config_type": 0,
        "documentation": None,
    }


def _described_logger(name: str, level: str) -> DescribeConfigsResponseConfig:
    return {
        "name": name,
        "value": level,
        "read_only": False,
        "config_source": _Source.LOGGER,
        "is_sensitive": False,
        "synonyms": [],
        "config_type": ConfigType.STRING,
        "documentation": "The lowest level that is logged, until the broker stops.",
    }


def _check_right(
    context: Context,
    rights: Mapping[int, Right],
    resource: DescribeConfigsRequestResource | _AlteredResource,
) -> None:
    right = rights.get(resource.resource_type)
    if right is not None:
        of_cluster = right.resource_type is ResourceType.CLUSTER
        check_right(context, right, CLUSTER_NAME if of_cluster else resource.resource_name)


def _required_name(resource: DescribeConfigsRequestResource | _AlteredResource, kind: str) -> str:
    """Return the resource name of a group or subscription. The resource need not exist yet."""
    if not resource.resource_name:
        raise ItemError(ErrorCode.invalid_request, f"a {kind} name is required")
    return resource.resource_name


def _describe_group(broker: Broker, group_id: str) -> Iterator[DescribeConfigsResponseConfig]:
    own = broker.group_configs.own(group_id)
    for name, config in GROUP_CONFIGS.items():
        if name in INTERNAL_CONFIGS and name not in own:
            continue
        changed = broker.configs.changed.get(config.broker_name or "")
        values = [
            _Value(name, own.get(name), _Source.GROUP),
            _Value(config.broker_name, changed, _Source.CLUSTER),
        ]
        if (default := broker.group_configs.defaults[name]) != config.default:
            values.append(_Value(config.broker_name, default, _Source.BROKER_START))
        elif name not in own:
            values.append(_Value(name, default, _Source.DEFAULT))
        yield _described(config, values)


def _describe_subscription(
    broker: Broker, subscription: str
) -> Iterator[DescribeConfigsResponseConfig]:
    own = subscriptions(broker.log).own(subscription)
    for name, config in SUBSCRIPTION_CONFIGS.items():
        default = _Value(None, config.default, _Source.DEFAULT)
        yield _described(config, [_Value(name, own.get(name), _Source.CLIENT_METRICS), default])


def _topic(broker: Broker, name: str) -> Topic:
    if reason := name_refusal(name):
        raise ItemError(ErrorCode.invalid_topic_exception, reason)
    topic: Topic | None = broker.log.state.topics.get(name)
    if topic is None:
        raise UnknownTopicOrPartition(f"topic {name} does not exist")
    return topic


def _check_broker(broker: Broker, name: str) -> None:
    if name != str(broker.settings.node_id):
        raise ItemError(
            ErrorCode.invalid_request,
            f"this is broker {broker.settings.node_id}; send the request to broker {name!r}",
        )


def _unknown_resource(resource_type: int) -> ItemError:
    return ItemError(
        ErrorCode.invalid_request,
        f"unknown resource type {resource_type}; use 2 (topic), 4 (broker), 8 (broker logger), "
        "16 (client metrics) or 32 (group)",
    )


def describe_topic_configs(
    broker: Broker, configs: Mapping[str, str], names: Collection[str] = ()
) -> Iterator[DescribeConfigsResponseConfig]:
    """Return a topic's configs for DescribeConfigs, filtered by `names` if given.

    `configs` holds the topic's overrides.
    """
    return starmap(_described, _topic_values(broker, configs, names))


def new_topic_configs(
    broker: Broker, configs: Mapping[str, str]
) -> Iterator[CreateTopicsResponseConfig]:
    """Yield all configs of a topic for CreateTopics. `configs` holds the topic's overrides."""
    for config, values in _topic_values(broker, configs, ()):
        effective = next(value for value in values if value.value is not None)
        yield {
            "name": config.name,
            "value": effective.value,
            "read_only": False,
            "config_source": effective.source,
            "is_sensitive": False,
        }


def _topic_values(
    broker: Broker, configs: Mapping[str, str], names: Collection[str]
) -> Iterator[tuple[Config, list[_Value]]]:
    """Yield each topic config with its values from all sources, in the order of precedence."""
    at_start = topic_defaults(broker.configs.settings)
    for config in TOPIC_CONFIGS.values():
        if names and config.name not in names:
            continue
        # Tools would take the broker for Confluent's or Redpanda's if it always listed these.
        if config.name in VALIDATION_CONFIGS and config.name not in (*names, *configs, *at_start):
            continue
        values = [
            _Value(config.name, configs.get(config.name), _Source.TOPIC),
            *_dynamic_values(broker, config.broker_name or ""),
            _Value(config.broker_name, at_start.get(config.name), _Source.BROKER_START),
            _Value(config.broker_name, config.default, _Source.DEFAULT),
        ]
        yield config, values


def _described(config: Config, values: Sequence[_Value]) -> DescribeConfigsResponseConfig:
    """Describe a config. The first of `values` that is set is the effective value."""
    set_values = [value for value in values if value.value is not None]
    return {
        "name": config.name,
        "value": set_values[0].value,
        "read_only": False,
        "config_source": set_values[0].source,
        "is_sensitive": False,
        "synonyms": _synonyms(set_values),
        "config_type": config.type,
        "documentation": _documentation(config),
    }


def _synonyms(values: Iterable[_Value]) -> list[DescribeConfigsResponseSynonym]:
    return [
        {"name": name, "value": value, "source": source}
        for name, value, source in values
        if name is not None
    ]


def _documentation(config: Config) -> str:
    return f"{config.meaning} ({config.treatment.value})"


def _dynamic_values(broker: Broker, name: str) -> list[_Value]:
    """Return the values that clients have set for a broker config, the effective one first."""
    configs = broker.configs
    values = [
        _Value(name, scope[name], source)
        for scope, source in ((configs.own, _Source.BROKER), (configs.defaults, _Source.CLUSTER))
        if name in scope
    ]
    effective = configs.changed.get(name)
    if effective is None or CLUSTER_CONFIGS[name].treatment is not Treatment.OBEYED:
        return values
    if not values or values[0].value != effective:
        # A later value from another scope applies. `kafka-configs` removes this broker's own value
        # only if the source says that it has one.
        values.insert(0, _Value(name, effective, values[0].source if values else _Source.CLUSTER))
    return values


def _broker_config(
    config: BrokerConfig, start: Start, dynamic: Sequence[_Value]
) -> DescribeConfigsResponseConfig:
    at_start = config.at_start(start)
    is_default = at_start in (None, config.default)
    source = _Source.DEFAULT if is_default else _Source.BROKER_START
    values = [*dynamic, _Value(config.name, at_start, source)]
    return {
        "name": config.name,
        "value": values[0].value,
        "read_only": not config.is_changeable,
        "config_source": values[0].source,
        "is_sensitive": False,
        "synonyms": _synonyms(values),
        "config_type": config.type,
        "documentation": _documentation(config),
    }


# Altering ---------------------------------------------------------------------------------------

type _Changes = dict[str, str | None]
"""Maps config names to new values; None removes a config."""


class _Table(msgspec.Struct, frozen=True):
    """The configs that a resource type supports."""

    rows: Mapping[str, Config]
    parse: Callable[[Mapping[str, str]], dict[str, str]]


type _AlteredResource = AlterConfigsRequestResource | IncrementalAlterConfigsRequestResource

type _Plan = Callable[[_Table, Mapping[str, str]], _Changes]
"""Computes the changes that a client requests, from a resource's current configs."""


async def incremental_alter_configs(
    broker: Broker, context: Context, request: IncrementalAlterConfigsRequest
) -> IncrementalAlterConfigsResponse:
    """Change some configs and leave the others as they are."""
    return await _alter_all(
        broker,
        context,
        request.resources,
        _plan_increments,
        _plan_levels,
        validate_only=request.validate_only,
    )


async def alter_configs(
    broker: Broker, context: Context, request: AlterConfigsRequest
) -> AlterConfigsResponse:
    """Replace all configs of each resource."""
    return await _alter_all(
        broker,
        context,
        request.resources,
        _plan_replacement,
        _refuse_levels,
        validate_only=request.validate_only,
    )


async def _alter_all[Requested: _AlteredResource](
    broker: Broker,
    context: Context,
    resources: Sequence[Requested],
    plan_configs: Callable[[Requested, _Table, Mapping[str, str]], _Changes],
    plan_levels: Callable[[Requested], _Changes],
    *,
    validate_only: bool,
) -> AlterConfigsResponse:
    """Alter each resource. The two APIs have the same response, and differ only in their plans."""
    await broker.log.barrier()
    duplicates = await repeated(
        (resource.resource_type, resource.resource_name) for resource in resources
    )

    async def alter(resource: Requested) -> None:
        if (resource.resource_type, resource.resource_name) in duplicates:
            raise ItemError(
                ErrorCode.invalid_request, f"{resource.resource_name!r} is named more than once"
            )
        if await repeated(config.name for config in resource.configs):
            raise ItemError(
                ErrorCode.invalid_request, "a config appears more than once in the request"
            )
        _check_right(context, _RIGHTS_TO_ALTER, resource)
        plan = partial(plan_configs, resource)
        match resource.resource_type:
            case Resource.TOPIC:
                await _alter_topic(broker, resource, plan, validate_only=validate_only)
            case Resource.BROKER:
                await _alter_broker(broker, resource, plan, validate_only=validate_only)
            case Resource.BROKER_LOGGER:
                _check_broker(broker, resource.resource_name)
                _alter_loggers(plan_levels(resource), validate_only=validate_only)
            case Resource.CLIENT_METRICS:
                await _alter_subscription(broker, resource, plan, validate_only=validate_only)
            case Resource.GROUP:
                await _alter_group(broker, resource, plan, validate_only=validate_only)
            case Resource.ERASURE:
                await request_pass(broker, validate_only=validate_only)
            case other:
                raise _unknown_resource(other)

    return {"responses": (await _outcome(resource, alter(resource)) for resource in resources)}


async def _outcome(
    requested: _AlteredResource, alteration: Awaitable[None]
) -> AlterConfigsResponseResponse:
    resource: AlterConfigsResponseResponse = {
        "resource_type": requested.resource_type,
        "resource_name": requested.resource_name,
    }
    try:
        await alteration
    except REFUSALS as refusal:
        return {**resource, **error_fields(refusal)}
    return {**resource, **NO_ERROR}


def _alter_loggers(changes: _Changes, *, validate_only: bool) -> None:
    """Change the levels of this broker's loggers."""
    check_levels(changes)
    if not validate_only:
        change_levels(changes)


async def _alter_topic(
    broker: Broker, resource: _AlteredResource, plan: _Plan, *, validate_only: bool
) -> None:
    if not resource.resource_name:
        raise ItemError(
            ErrorCode.invalid_request,
            "a topic name is required; to change defaults, alter the broker configs",
        )
    # As in Kafka, an invalid config is reported before a missing topic.
    topic = broker.log.state.topics.get(resource.resource_name)
    present = own_configs(topic.configs) if topic else {}

    def parse(configs: Mapping[str, str]) -> dict[str, str]:
        parsed = parse_configs(configs)
        check_release(TOPIC_CONFIGS, parsed, broker.brokers.oldest_release)
        return parsed

    changes = plan(_Table(TOPIC_CONFIGS, parse), present)
    changes = with_synonyms(present, changes)
    merged = {**present, **changes}
    check_consistent({name: value for name, value in merged.items() if value is not None})
    topic = _topic(broker, resource.resource_name)
    changes = {name: value for name, value in changes.items() if present.get(name) != value}
    if changes and not validate_only:
        await broker.log.alter_topic(resource.resource_name, changes, topic_id=topic.topic_id)


async def _alter_broker(
    broker: Broker, resource: _AlteredResource, plan: _Plan, *, validate_only: bool
) -> None:
    """Change this broker's configs, or the cluster's defaults if the resource name is empty."""
    if resource.resource_name:
        _check_broker(broker, resource.resource_name)
    table = _Table(CLUSTER_CONFIGS, parse_cluster_configs)
    try:
        await broker.configs.change(
            partial(plan, table),
            resource.resource_name,
            validate_only=validate_only,
        )
    except InvalidConfig as error:
        # Kafka has a different code here than for topics.
        raise ItemError(ErrorCode.invalid_request, str(error)) from error


async def _alter_group(
    broker: Broker, resource: _AlteredResource, plan: _Plan, *, validate_only: bool
) -> None:
    """Change the configs of a group."""

    def parse(configs: Mapping[str, str]) -> dict[str, str]:
        parsed = broker.group_configs.parse(configs)
        check_release(GROUP_CONFIGS, parsed, broker.brokers.oldest_release)
        return parsed

    table = _Table(GROUP_CONFIGS, parse)
    await broker.group_configs.change(
        _required_name(resource, "group"),
        partial(plan, table),
        validate_only=validate_only,
    )


async def _alter_subscription(
    broker: Broker, resource: _AlteredResource, plan: _Plan, *, validate_only: bool
) -> None:
    """Change the configs of a client metrics subscription."""
    table = _Table(SUBSCRIPTION_CONFIGS, parse_subscription_configs)
    try:
        await subscriptions(broker.log).change(
            _required_name(resource, "subscription"),
            partial(plan, table),
            validate_only=validate_only,
        )
    except InvalidConfig as error:
        raise ItemError(ErrorCode.invalid_request, str(error)) from error


def _plan_replacement(
    resource: AlterConfigsRequestResource, table: _Table, present: Mapping[str, str]
) -> _Changes:
    parsed = table.parse({config.name: _required_value(config) for config in resource.configs})
    removed: _Changes = dict.fromkeys(present)
    return {**removed, **parsed}


def _plan_increments(
    resource: IncrementalAlterConfigsRequestResource, table: _Table, present: Mapping[str, str]
) -> _Changes:
    return {config.name: _increment(table, present, config) for config in resource.configs}


def _plan_levels(resource: IncrementalAlterConfigsRequestResource) -> _Changes:
    if any(
        config.config_operation not in (_Operation.SET, _Operation.DELETE)
        for config in resource.configs
    ):
        _refuse_levels(resource)
    return {
        config.name: config.value if config.config_operation == _Operation.SET else None
        for config in resource.configs
    }


def _refuse_levels(_resource: _AlteredResource) -> NoReturn:
    raise ItemError(ErrorCode.invalid_request, "log levels support only incremental SET and DELETE")


def _increment(
    table: _Table, present: Mapping[str, str], config: IncrementalAlterConfigsRequestConfig
) -> str | None:
    """Return the new value of one config; None if it is removed."""
    if config.config_operation == _Operation.DELETE:
        return None
    requested = _required_value(config)
    match config.config_operation:
        case _Operation.SET:
            value = requested
        case _Operation.APPEND:
            items = _items(table, present, config)
            value = ",".join([*items, *split_list(requested)])
        case _Operation.SUBTRACT:
            unwanted = split_list(requested)
            value = ",".join(
                item for item in _items(table, present, config) if item not in unwanted
            )
        case other:
            raise ItemError(
                ErrorCode.invalid_request,
                f"unknown operation {other} on {config.name}; use SET (0), DELETE (1), APPEND (2) "
                "or SUBTRACT (3)",
            )
    return table.parse({config.name: value})[config.name]


def _items(
    table: _Table, present: Mapping[str, str], config: IncrementalAlterConfigsRequestConfig
) -> list[str]:
    definition = table.rows.get(config.name)
    if definition is None or definition.type is not ConfigType.LIST:
        text = f"{config.name} is not a list, so APPEND and SUBTRACT do not apply"
        raise ItemError(ErrorCode.invalid_config, text)
    return split_list(present.get(config.name, definition.default))


def _required_value(
    config: AlterConfigsRequestConfig | IncrementalAlterConfigsRequestConfig,
) -> str:
    if config.value is None:
        raise ItemError(ErrorCode.invalid_request, f"{config.name} needs a value")
    return config.value
