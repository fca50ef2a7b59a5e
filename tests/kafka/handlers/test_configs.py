"""Describing and altering configs on a real log. Error codes match Apache Kafka 4.2."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.kafka.supported_versions import versions_of
from tidings.inputs.topic_configs import TOPIC_CONFIGS, VALIDATION_CONFIGS
from tidings.kafka.broker import Broker
from tidings.kafka.configs.broker_configs import CLUSTER_CONFIGS
from tidings.kafka.settings import ListenerSettings
from tidings.testing.loop import run

TOPIC, BROKER, CLIENT_METRICS = 2, 4, 16
SET, DELETE, APPEND, SUBTRACT = range(4)

Values = dict[str, Any]


def with_topic(
    scenario: Callable[[Broker], Awaitable[None]],
    configs: dict[str, str] | None = None,
    **settings: Any,
) -> None:
    """Run a scenario on a broker that has the topic `t`."""

    async def main() -> None:
        async with single_broker(**settings) as broker:
            await broker.log.create_topic("t", 1, configs=configs or {})
            await scenario(broker)

    run(main())


async def describe(
    broker: Broker, kind: int, name: str, *keys: str, version: int = 4, **values: Any
) -> Any:
    resource = {"resource_type": kind, "resource_name": name, "configuration_keys": keys or None}
    response = await call(broker, "describe_configs", version, resources=[resource], **values)
    (result,) = response.results
    assert (result.resource_type, result.resource_name) == (kind, name)
    return result


@pytest.mark.parametrize("version", versions_of("describe_configs", since=1))
def test_describe_topic_returns_all_configs_in_every_version(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, TOPIC, "t", version=version, include_synonyms=True)
        assert result.error_code == ErrorCode.none
        configs = {config.name: config for config in result.configs}
        assert list(configs) == [name for name in TOPIC_CONFIGS if name not in VALIDATION_CONFIGS]
        override, default = configs["retention.ms"], configs["max.message.bytes"]
        assert (override.value, override.config_source, override.read_only) == ("5", 1, False)
        assert (default.value, default.config_source) == ("1048588", 5)
        assert [(synonym.name, synonym.value, synonym.source) for synonym in override.synonyms] == [
            ("retention.ms", "5", 1),
            ("log.retention.ms", "604800000", 5),
        ]
        if version >= 3:
            assert (override.config_type, override.documentation) == (5, None)

    with_topic(scenario, {"retention.ms": "5"})


def test_describe_topic_includes_documentation_only_on_request() -> None:
    async def scenario(broker: Broker) -> None:
        plain = await describe(broker, TOPIC, "t", "flush.ms")
        assert [(config.synonyms, config.documentation) for config in plain.configs] == [((), None)]
        documented = await describe(broker, TOPIC, "t", "flush.ms", include_documentation=True)
        assert "on disk before it is acknowledged" in documented.configs[0].documentation
        assert "changes nothing" in documented.configs[0].documentation

    with_topic(scenario)


def test_describe_topic_ignores_unknown_config_keys() -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, TOPIC, "t", "retention.ms", "nope", "cleanup.policy")
        assert [config.name for config in result.configs] == ["cleanup.policy", "retention.ms"]

    with_topic(scenario)


def test_describe_broker_returns_startup_settings() -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, BROKER, "1")
        configs = {config.name: config for config in result.configs}
        assert configs["num.partitions"].value == "7"
        assert configs["num.partitions"].config_source == 4
        assert configs["auto.create.topics.enable"].value == "true"
        assert configs["auto.create.topics.enable"].config_source == 5
        assert configs["advertised.listeners"].value == "PLAINTEXT://broker.test:9092"
        assert configs["log.retention.ms"].value == "604800000"
        read_only = {config.name for config in result.configs if config.read_only}
        assert {"node.id", "advertised.listeners"} < read_only
        assert not read_only & {"num.partitions", "log.retention.ms", "message.max.bytes"}
        names = [config.name for config in result.configs]
        assert names == sorted(dict.fromkeys(names))

    with_topic(scenario, num_partitions=7)


def test_describe_broker_returns_all_listener_addresses() -> None:
    async def scenario(broker: Broker) -> None:
        configs = {config.name: config for config in (await describe(broker, BROKER, "1")).configs}
        advertised = configs["advertised.listeners"].value
        assert advertised == "PLAINTEXT://broker.test:9092,a://one:1,b://two:3"

    listeners = (ListenerSettings("a", "one", 1), ListenerSettings("b", "any", 2, "two", 3))
    with_topic(scenario, listeners=listeners)


def test_topic_retention_defaults_to_the_broker_setting() -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, BROKER, "1", "log.retention.ms", "log.retention.bytes")
        broker_configs = {
            config.name: (config.value, config.config_source) for config in result.configs
        }
        assert broker_configs == {"log.retention.bytes": ("-1", 5), "log.retention.ms": ("-1", 4)}
        result = await describe(broker, TOPIC, "t", "retention.ms", include_synonyms=True)
        (retention,) = result.configs
        assert (retention.value, retention.config_source) == ("-1", 4)
        assert [(synonym.value, synonym.source) for synonym in retention.synonyms] == [
            ("-1", 4),
            ("604800000", 5),
        ]

    with_topic(scenario, retention_ms=-1)


def test_describe_broker_with_empty_name_returns_no_configs_by_default() -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, BROKER, "", version=4)
        assert (result.error_code, result.configs) == (ErrorCode.none, ())

    with_topic(scenario)


@pytest.mark.parametrize(
    ("kind", "name", "code"),
    [
        (TOPIC, "nope", ErrorCode.unknown_topic_or_partition),
        (TOPIC, "", ErrorCode.invalid_topic_exception),
        (TOPIC, "a b", ErrorCode.invalid_topic_exception),
        (BROKER, "2", ErrorCode.invalid_request),
        (BROKER, "x", ErrorCode.invalid_request),
        (CLIENT_METRICS, "", ErrorCode.invalid_request),
        (0, "x", ErrorCode.invalid_request),
    ],
)
def test_describe_of_an_invalid_resource_returns_the_kafka_error_code(
    kind: int, name: str, code: ErrorCode
) -> None:
    async def scenario(broker: Broker) -> None:
        result = await describe(broker, kind, name)
        assert (result.error_code, result.configs) == (code, ())
        assert result.error_message

    with_topic(scenario)


def change(name: str, operation: int, value: str | None) -> Values:
    return {"name": name, "config_operation": operation, "value": value}


def resource(*changes: Values, kind: int = TOPIC, name: str = "t") -> Values:
    return {"resource_type": kind, "resource_name": name, "configs": changes}


async def alter(
    broker: Broker, *resources: Values, api: str = "incremental_alter_configs", **values: Any
) -> list[ErrorCode]:
    version = values.pop("version", 1)
    response = await call(broker, api, version, resources=resources, **values)
    for result, requested in zip(response.responses, resources, strict=True):
        assert result.resource_name == requested["resource_name"]
        assert (result.error_message is None) == (result.error_code == ErrorCode.none)
    return [result.error_code for result in response.responses]


def configs_of(broker: Broker) -> dict[str, str]:
    return dict(broker.log.state.topics["t"].configs)


@pytest.mark.parametrize("version", [0, 1])
def test_incremental_alter_changes_only_the_named_configs(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("retention.ms", SET, "7"), change("flush.ms", DELETE, None))
        assert await alter(broker, alteration, version=version) == [ErrorCode.none]
        assert configs_of(broker) == {"retention.ms": "7", "segment.ms": "9"}

    with_topic(scenario, {"retention.ms": "5", "flush.ms": "1", "segment.ms": "9"})


def test_mirrormaker_alter_request_is_accepted() -> None:
    """MirrorMaker sends SET for the source topic's own configs, and DELETE for all others."""

    async def scenario(broker: Broker) -> None:
        defaults = {name: config.default for name, config in TOPIC_CONFIGS.items()}
        source_configs = {"retention.ms": "7", "cleanup.policy": "compact"}
        deletions = [change(name, DELETE, value) for name, value in defaults.items()]
        changes = [deletion for deletion in deletions if deletion["name"] not in source_configs]
        changes += [change(name, SET, value) for name, value in source_configs.items()]
        # MirrorMaker also sends this config if the source cluster predates Kafka 4.
        changes.append(change("message.downconversion.enable", DELETE, "true"))
        for _ in range(2):
            assert await alter(broker, resource(*changes)) == [ErrorCode.none]
            assert configs_of(broker) == source_configs

    with_topic(scenario, {"retention.ms": "5", "segment.ms": "9"})


@pytest.mark.parametrize(
    ("before", "operation", "value", "after"),
    [
        (None, APPEND, "compact", "delete,compact"),
        (None, APPEND, "delete", None),
        (None, SUBTRACT, "delete", ""),
        (None, SUBTRACT, "compact", "delete"),
        ("compact", APPEND, "delete", "compact,delete"),
        ("compact,delete", SUBTRACT, "compact", "delete"),
        ("compact,delete", SUBTRACT, "compact,delete", ""),
        ("", APPEND, "delete", "delete"),
    ],
)
def test_incremental_alter_appends_to_and_subtracts_from_lists(
    before: str | None, operation: int, value: str, after: str | None
) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("cleanup.policy", operation, value))
        assert await alter(broker, alteration) == [ErrorCode.none]
        effective = configs_of(broker).get("cleanup.policy", "delete")
        assert effective == ("delete" if after is None else after)

    with_topic(scenario, {} if before is None else {"cleanup.policy": before})


@pytest.mark.parametrize(
    ("alteration", "code"),
    [
        (resource(change("retention.ms", SET, "x")), ErrorCode.invalid_config),
        (resource(change("retention.ms", APPEND, "7")), ErrorCode.invalid_config),
        (resource(change("retention.ms", SUBTRACT, "7")), ErrorCode.invalid_config),
        (resource(change("nope", APPEND, "7")), ErrorCode.invalid_config),
        (resource(change("nope", SET, "7")), ErrorCode.invalid_config),
        (resource(change("min.insync.replicas", SET, "0")), ErrorCode.invalid_config),
        (resource(change("cleanup.policy", APPEND, "shred")), ErrorCode.invalid_config),
        (resource(change("retention.ms", SET, None)), ErrorCode.invalid_request),
        (resource(change("cleanup.policy", APPEND, None)), ErrorCode.invalid_request),
        (resource(change("retention.ms", 9, "7")), ErrorCode.invalid_request),
        (
            resource(change("flush.ms", SET, "1"), change("flush.ms", DELETE, None)),
            ErrorCode.invalid_request,
        ),
        (
            resource(
                change("min.compaction.lag.ms", SET, "9"), change("max.compaction.lag.ms", SET, "8")
            ),
            ErrorCode.invalid_config,
        ),
        (
            resource(change("flush.ms", SET, "1"), change("retention.ms", SET, "x")),
            ErrorCode.invalid_config,
        ),
        (resource(name="nope"), ErrorCode.unknown_topic_or_partition),
        (resource(name=""), ErrorCode.invalid_request),
        (resource(change("node.id", SET, "7"), kind=BROKER, name="1"), ErrorCode.invalid_request),
        (
            resource(change("num.partitions", SET, "0"), kind=BROKER, name="1"),
            ErrorCode.invalid_request,
        ),
        (
            resource(change("min.insync.replicas", SET, "0"), kind=BROKER, name=""),
            ErrorCode.invalid_request,
        ),
        (
            resource(change("num.partitions", SET, "2"), kind=BROKER, name="2"),
            ErrorCode.invalid_request,
        ),
        (resource(kind=CLIENT_METRICS, name=""), ErrorCode.invalid_request),
        (resource(kind=64, name="1"), ErrorCode.invalid_request),
        (resource(kind=0), ErrorCode.invalid_request),
        (resource(change("nope", DELETE, None)), ErrorCode.none),
        (resource(), ErrorCode.none),
    ],
)
def test_invalid_or_empty_alter_returns_the_kafka_code_and_changes_nothing(
    alteration: Values, code: ErrorCode
) -> None:
    async def scenario(broker: Broker) -> None:
        assert await alter(broker, alteration) == [code]
        assert configs_of(broker) == {"segment.ms": "9"}

    with_topic(scenario, {"segment.ms": "9"})


@pytest.mark.parametrize("api", ["incremental_alter_configs", "alter_configs"])
def test_validate_only_changes_nothing(api: str) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("retention.ms", SET, "7"))
        assert await alter(broker, alteration, api=api, validate_only=True) == [ErrorCode.none]
        assert configs_of(broker) == {}

    with_topic(scenario)


def test_duplicate_resource_is_rejected_without_affecting_others() -> None:
    async def scenario(broker: Broker) -> None:
        await broker.log.create_topic("other")
        resources = [
            resource(change("flush.ms", SET, "1")),
            resource(change("flush.ms", SET, "2"), name="other"),
            resource(change("flush.ms", SET, "3")),
        ]
        invalid = ErrorCode.invalid_request
        assert await alter(broker, *resources) == [invalid, ErrorCode.none, invalid]
        assert configs_of(broker) == {}
        assert broker.log.state.topics["other"].configs == {"flush.ms": "2"}

    with_topic(scenario)


@pytest.mark.parametrize("version", range(3))
def test_legacy_alter_replaces_all_configs(version: int) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("retention.ms", SET, "7"))
        codes = await alter(broker, alteration, api="alter_configs", version=version)
        assert codes == [ErrorCode.none]
        assert configs_of(broker) == {"retention.ms": "7"}

    with_topic(scenario, {"retention.ms": "5", "flush.ms": "1"})


def test_legacy_alter_without_a_value_is_rejected() -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("retention.ms", SET, None))
        assert await alter(broker, alteration, api="alter_configs") == [ErrorCode.invalid_request]
        assert configs_of(broker) == {"flush.ms": "1"}

    with_topic(scenario, {"flush.ms": "1"})


# Cluster-wide configs ---------------------------------------------------------------------------


async def value_of(broker: Broker, kind: int, name: str, config: str) -> tuple[str, int]:
    """Return a config's value and source."""
    (entry,) = (await describe(broker, kind, name, config)).configs
    return entry.value, entry.config_source


@pytest.mark.parametrize("api", ["incremental_alter_configs", "alter_configs"])
@pytest.mark.parametrize(("name", "source"), [("", 3), ("1", 2)])
def test_broker_configs_can_be_altered_and_described(api: str, name: str, source: int) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("log.retention.ms", SET, " 7 "), kind=BROKER, name=name)
        assert await alter(broker, alteration, api=api, validate_only=True) == [ErrorCode.none]
        assert await value_of(broker, BROKER, "1", "log.retention.ms") == ("604800000", 5)
        assert await alter(broker, alteration, api=api) == [ErrorCode.none]
        assert await value_of(broker, BROKER, "1", "log.retention.ms") == ("7", source)
        assert await value_of(broker, TOPIC, "t", "retention.ms") == ("7", source)
        defaults = (await describe(broker, BROKER, "")).configs
        assert [config.name for config in defaults] == ([] if name else ["log.retention.ms"])
        # The topic's own config takes precedence.
        assert await alter(broker, resource(change("retention.ms", SET, "9"))) == [ErrorCode.none]
        assert await value_of(broker, TOPIC, "t", "retention.ms") == ("9", 1)
        deletion = resource(change("log.retention.ms", DELETE, None), kind=BROKER, name=name)
        assert await alter(broker, deletion) == [ErrorCode.none]
        assert (await describe(broker, BROKER, "")).configs == ()
        assert await value_of(broker, BROKER, "1", "log.retention.ms") == ("604800000", 5)

    with_topic(scenario)


THROTTLE = "leader.replication.throttled.rate"


@pytest.mark.parametrize(("kept", "altered"), [("", "1"), ("1", "")])
@pytest.mark.parametrize(
    ("api", "changes"),
    [
        ("alter_configs", [(THROTTLE, SET, "5")]),
        ("alter_configs", []),
        ("incremental_alter_configs", [("log.retention.ms", DELETE, None)]),
    ],
)
def test_altering_one_scope_keeps_the_values_of_the_other(kept, altered, api, changes) -> None:
    async def scenario(broker: Broker) -> None:
        forever = resource(change("log.retention.ms", SET, "-1"), kind=BROKER, name=kept)
        assert await alter(broker, forever) == [ErrorCode.none]
        other = resource(*(change(*item) for item in changes), kind=BROKER, name=altered)
        assert await alter(broker, other, api=api) == [ErrorCode.none]
        assert broker.log.config_of(broker.log.state.topics["t"]).retention_ms == -1

    with_topic(scenario)


def test_reassignment_throttle_can_be_set_and_removed() -> None:
    """`kafka-reassign-partitions --throttle` fails if a broker rejects any of these configs."""

    async def scenario(broker: Broker) -> None:
        throttles = [config for name, config in CLUSTER_CONFIGS.items() if "throttled.rate" in name]
        assert len(throttles) == 2
        for throttle in (
            *throttles,
            CLUSTER_CONFIGS["replica.alter.log.dirs.io.max.bytes.per.second"],
        ):
            alteration = resource(change(throttle.name, SET, "5000000"), kind=BROKER, name="1")
            assert await alter(broker, alteration) == [ErrorCode.none]
            assert await value_of(broker, BROKER, "1", throttle.name) == ("5000000", 2)
            deletion = resource(change(throttle.name, DELETE, None), kind=BROKER, name="1")
            assert await alter(broker, deletion) == [ErrorCode.none]
            assert (await describe(broker, BROKER, "1", throttle.name)).configs == ()

    with_topic(scenario)


def test_legacy_broker_alter_replaces_all_dynamic_configs() -> None:
    async def scenario(broker: Broker) -> None:
        first = (
            change("num.partitions", SET, "3"),
            change("log.cleanup.policy", APPEND, "compact"),
        )
        assert await alter(broker, resource(*first, kind=BROKER, name="")) == [ErrorCode.none]
        assert broker.configs.changed == {
            "log.cleanup.policy": "delete,compact",
            "num.partitions": "3",
        }
        second = resource(change("message.max.bytes", SET, "100"), kind=BROKER, name="")
        assert await alter(broker, second, api="alter_configs") == [ErrorCode.none]
        assert broker.configs.changed == {"message.max.bytes": "100"}

    with_topic(scenario)


def test_topic_creation_uses_the_dynamic_cluster_defaults() -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change("num.partitions", SET, "3"), kind=BROKER, name="")
        assert await alter(broker, alteration) == [ErrorCode.none]
        new_topic = {"name": "created", "num_partitions": -1, "replication_factor": -1}
        await call(broker, "create_topics", 7, topics=[new_topic], timeout=1000)
        await call(broker, "metadata", 12, topics=[{"name": "asked for"}, {"name": "asked"}])
        disabling = resource(
            change("auto.create.topics.enable", SET, "false"), kind=BROKER, name=""
        )
        assert await alter(broker, disabling) == [ErrorCode.none]
        await call(broker, "metadata", 12, topics=[{"name": "other"}])
        topics = broker.log.state.topics
        counts = {name: topic.partition_count for name, topic in topics.items()}
        assert counts == {"t": 1, "created": 3, "asked": 3}

    with_topic(scenario)


@pytest.mark.parametrize(
    ("kind", "name", "config"),
    [
        (BROKER, "1", "max.connections"),
        (TOPIC, "none", "flush.ms"),
    ],
)
def test_append_to_anything_but_a_list_is_an_invalid_config(kind, name, config) -> None:
    async def scenario(broker: Broker) -> None:
        alteration = resource(change(config, APPEND, "5"), kind=kind, name=name)
        assert await alter(broker, alteration) == [ErrorCode.invalid_config]

    with_topic(scenario)
