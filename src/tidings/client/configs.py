"""Describes and changes the configs of topics, brokers and groups."""

from collections.abc import Mapping, Sequence
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple

from tidings.client.cluster import Cluster
from tidings.client.connection import Connection
from tidings.client.errors import BrokerRefused, check

if TYPE_CHECKING:
    from tidings.client.messages import (
        DescribeConfigsRequestResource,
        DescribeConfigsResponseResult,
        IncrementalAlterConfigsRequestConfig,
        IncrementalAlterConfigsRequestResource,
    )

ALL_BROKERS = ""
"""The resource name for cluster-wide configs."""

_SET, _DELETE = 0, 1
"""The codes for the config operations SET and DELETE."""


class ConfigResourceType(IntEnum):
    """The resource types that have configs. The values are Kafka's resource type codes."""

    TOPIC = 2
    BROKER = 4
    GROUP = 32


_DYNAMIC_SOURCES = {
    ConfigResourceType.TOPIC: (1,),
    ConfigResourceType.BROKER: (2, 3),
    ConfigResourceType.GROUP: (8,),
}
"""The config source codes for dynamic values: per topic, broker, cluster or group."""


class Config(NamedTuple):
    """A config of a topic, broker or group."""

    name: str
    value: str | None
    """None if the config is unset or sensitive."""
    is_set: bool
    """Whether the value was set dynamically."""
    is_read_only: bool
    default: str | None
    """The value that applies without a dynamic override."""
    is_secret: bool


async def describe_configs(
    cluster: Cluster, owner: ConfigResourceType, name: str, *, at: Connection | None = None
) -> list[Config]:
    """Return all configs of a resource, sorted by name.

    A broker reports only its own broker configs.

    Raises:
        BrokerRefused: The resource does not exist, or the user is not authorized.
        Unavailable: The broker did not respond.
    """
    described = await describe_all_configs(at or cluster.first, owner, [name], has_defaults=True)
    configs = described[name]
    if isinstance(configs, BrokerRefused):
        raise configs
    return configs


async def describe_all_configs(
    connection: Connection,
    owner: ConfigResourceType,
    names: Sequence[str],
    keys: Sequence[str] | None = None,
    *,
    has_defaults: bool = False,
) -> dict[str, list[Config] | BrokerRefused]:
    """Like `describe_configs`, but for several resources, and optionally only for some `keys`.

    The error for a resource is returned in place of its configs.
    """
    resources: list[DescribeConfigsRequestResource] = [
        {"resource_type": owner, "resource_name": name, "configuration_keys": keys}
        for name in names
    ]
    response = await connection.ask(
        "describe_configs", resources=resources, include_synonyms=has_defaults
    )
    return {result.resource_name: _configs_of(owner, result) for result in response.results}


def _configs_of(
    owner: ConfigResourceType, result: DescribeConfigsResponseResult
) -> list[Config] | BrokerRefused:
    if result.error_code:
        subject = _called(owner, result.resource_name)
        return BrokerRefused(subject, result.error_code, result.error_message)
    sources = _DYNAMIC_SOURCES[owner]
    return sorted(
        Config(
            config.name,
            config.value,
            config.config_source in sources,
            config.read_only,
            next(
                (synonym.value for synonym in config.synonyms if synonym.source not in sources),
                None,
            ),
            config.is_sensitive,
        )
        for config in result.configs
    )


async def change_configs(
    cluster: Cluster, owner: ConfigResourceType, name: str, changes: Mapping[str, str | None]
) -> None:
    """Set configs, resetting those whose value is None. Other configs are unchanged.

    Raises:
        BrokerRefused: A value is invalid, or the user is not authorized. Nothing was changed.
        Unavailable: The broker did not respond.
    """
    configs: list[IncrementalAlterConfigsRequestConfig] = [
        {"name": config, "config_operation": _DELETE if value is None else _SET, "value": value}
        for config, value in changes.items()
    ]
    resource: IncrementalAlterConfigsRequestResource = {
        "resource_type": owner,
        "resource_name": name,
        "configs": configs,
    }
    # A broker changes only its own configs.
    is_one_broker = owner is ConfigResourceType.BROKER and name.isdecimal()
    connection = await (cluster.broker(int(name)) if is_one_broker else cluster.controller())
    response = await connection.ask(
        "incremental_alter_configs", resources=[resource], validate_only=False
    )
    (result,) = response.responses
    check(_called(owner, name), result.error_code, result.error_message)


def _called(owner: ConfigResourceType, name: str) -> str:
    return f"{owner.name.lower()} {name}" if name else "the brokers"
