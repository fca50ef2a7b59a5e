"""Describing, altering and applying group configs."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.kafka.groups.test_dead_letters import set_configs
from tests.kafka.groups.test_sharing import with_share_group
from tests.kafka.handlers.test_consumer_groups import heartbeat, partitions_of
from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.group_requests import T_ID, in_every_version, run_once, serving
from tidings.inputs.config_type import InvalidConfig
from tidings.kafka.broker import Broker
from tidings.kafka.configs.group_configs import parse_group_configs
from tidings.kafka.handlers.consumer_groups import WAITING_INTERVAL_MS
from tidings.testing.loop import run

GROUP = 32
HEARTBEAT = "consumer.heartbeat.interval.ms"
SESSION = "consumer.session.timeout.ms"
SET, DELETE = 0, 1


async def alter(broker: Broker, version: int = 1, name: str = "g", **configs: str | None) -> Any:
    changes = [
        {"name": f"consumer.{key}", "config_operation": DELETE if value is None else SET}
        | {"value": value}
        for key, value in configs.items()
    ]
    resource = {"resource_type": GROUP, "resource_name": name, "configs": changes}
    response = await call(
        broker, "incremental_alter_configs", version, resources=[resource], validate_only=False
    )
    return response.responses[0]


async def describe(broker: Broker, version: int = 4) -> dict[str, tuple[str, int]]:
    resource = {"resource_type": GROUP, "resource_name": "g", "configuration_keys": None}
    response = await call(
        broker, "describe_configs", version, resources=[resource], include_synonyms=False
    )
    assert response.results[0].error_code is ErrorCode.none
    return {
        config.name: (config.value, config.config_source) for config in response.results[0].configs
    }


@in_every_version(44)
async def test_group_config_is_set_applied_and_removed(version: int) -> None:
    async with serving() as broker:
        assert (await describe(broker))[HEARTBEAT] == ("5000", 5)
        configs: dict[str, Any] = {"heartbeat.interval.ms": "700"}
        assert (await alter(broker, version, **configs)).error_code is ErrorCode.none
        assert (await describe(broker))[HEARTBEAT] == ("700", 8)
        assert (await heartbeat(broker)).heartbeat_interval == timedelta(milliseconds=700)
        other = await heartbeat(broker, group_id="other")
        assert other.heartbeat_interval == timedelta(seconds=5)
        await alter(broker, version, **dict.fromkeys(configs))
        assert (await describe(broker))[HEARTBEAT] == ("5000", 5)
        assert not broker.log.state.shared.by_name


@run_once
async def test_group_config_defaults_to_the_broker_setting() -> None:
    async with serving(group_consumer_session_timeout_ms=9_000) as broker:
        assert (await describe(broker))[SESSION] == ("9000", 4)


@run_once
async def test_group_waits_for_the_assignment_interval() -> None:
    async with serving() as broker:
        configs: dict[str, Any] = {"assignment.interval.ms": "2000"}
        await alter(broker, **configs)
        assert partitions_of(await heartbeat(broker)) == {T_ID: (0, 1)}
        for name in ("m2", "m3"):
            response = await heartbeat(broker, member_id=name)
            # The new member gets the epoch of the current assignment, but no partitions yet.
            assert (response.member_epoch, partitions_of(response)) == (1, {})
            assert response.heartbeat_interval == timedelta(milliseconds=WAITING_INTERVAL_MS)
        assert (await heartbeat(broker, member_epoch=1)).assignment is None
        await asyncio.sleep(2)
        # A single new assignment covers both new members.
        assert partitions_of(await heartbeat(broker, member_epoch=1)) == {T_ID: (0,)}
        response = await heartbeat(broker, member_id="m2", member_epoch=1)
        assert response.member_epoch == 2
        # A changed subscription is assigned immediately.
        owned = [{"topic_id": T_ID, "partitions": [0]}]
        fields = {"subscribed_topic_names": ["other"], "topic_partitions": owned}
        response = await heartbeat(broker, member_epoch=1, **fields)
        assert partitions_of(response) == {}


@pytest.mark.parametrize(
    ("name", "configs", "code", "message"),
    [
        ("", {"heartbeat.interval.ms": "700"}, ErrorCode.invalid_request, "name is required"),
        ("g", {"heartbeat.interval.ms": "5"}, ErrorCode.invalid_config, "at least 100"),
        ("g", {"session.timeout.ms": "4000"}, ErrorCode.invalid_config, "must be above"),
        ("g", {"colour": "red"}, ErrorCode.invalid_config, "Unknown group config name"),
    ],
)
def test_invalid_group_config_is_rejected_with_a_reason(
    name: str, configs: dict[str, str], code: ErrorCode, message: str
) -> None:
    async def main() -> None:
        async with serving() as broker:
            response = await alter(broker, name=name, **configs)
            assert response.error_code is code
            assert message in response.error_message

    run(main())


@pytest.mark.parametrize("value", ["by_duration:", "by_duration:P", "by_duration:1h", "soon"])
def test_invalid_share_auto_offset_reset_is_rejected(value: str) -> None:
    with pytest.raises(InvalidConfig, match=r"share\.auto\.offset\.reset"):
        parse_group_configs({"share.auto.offset.reset": value})


@run_once
async def test_share_and_streams_defaults_fall_back_to_consumer_defaults() -> None:
    settings = {
        "group_consumer_heartbeat_interval_ms": 700,
        "group_share_heartbeat_interval_ms": 800,
        "group_share_record_lock_duration_ms": 900,
        "group_share_delivery_count_limit": 3,
        "group_share_partition_max_record_locks": 100,
        "group_initial_rebalance_delay_ms": 3000,
        "group_streams_initial_rebalance_delay_ms": 0,
        "group_streams_num_standby_replicas": 1,
    }
    async with serving(**settings) as broker:
        group = broker.group_configs.of("g")
        assert (group.share_heartbeat_interval_ms, group.sharing[:3]) == (800, (900, 3, 100))
        assert (group.streams_heartbeat_interval_ms, group.streams_initial_delay_ms) == (700, 0)
        assert (await describe(broker))["streams.num.standby.replicas"] == ("1", 4)


@run_once
async def test_group_configs_may_exceed_kafka_limits_by_default() -> None:
    configs = {"share.record.lock.duration.ms": "3600000"}
    for group_type in ("consumer", "share", "streams"):
        configs[f"{group_type}.session.timeout.ms"] = "600000"
        configs[f"{group_type}.heartbeat.interval.ms"] = "60000"
    async with serving() as broker:
        assert broker.group_configs.parse(configs) == configs


@pytest.mark.parametrize(
    ("settings", "maximum"),
    [
        ({"group_consumer_max_session_timeout_ms": 70_000}, 70_000),
        (
            {
                "group_consumer_max_session_timeout_ms": 1,
                "group_consumer_session_timeout_ms": 80_000,
            },
            80_000,
        ),
    ],
)
def test_group_session_timeout_is_capped_by_the_broker_maximum(settings, maximum) -> None:
    async def main() -> None:
        async with serving(**settings) as broker:
            rejected = await alter(broker, **{"session.timeout.ms": str(maximum + 1)})
            assert rejected.error_code is ErrorCode.invalid_config
            assert "group.consumer.max.session.timeout.ms" in rejected.error_message
            accepted = await alter(broker, **{"session.timeout.ms": str(maximum)})
            assert accepted.error_code is ErrorCode.none

    run(main())


@pytest.mark.parametrize(
    ("settings", "code"),
    [
        ({"group_size_max": 1}, ErrorCode.group_max_size_reached),
        ({"group_consumer_max_size": 1}, ErrorCode.group_max_size_reached),
        ({"group_size_max": 1, "group_consumer_max_size": 2}, ErrorCode.none),
        ({"group_share_max_size": 1, "group_streams_max_size": 1}, ErrorCode.none),
    ],
)
def test_group_type_max_size_overrides_group_max_size(settings, code) -> None:
    async def main() -> None:
        async with serving(**settings) as broker:
            await heartbeat(broker)
            assert (await heartbeat(broker, member_id="m2")).error_code is code

    run(main())


@run_once
async def test_synonyms_include_the_broker_config_only_if_set() -> None:
    async def synonyms(broker: Broker, name: str) -> list[tuple[str, str, int]]:
        resource = {"resource_type": GROUP, "resource_name": "g", "configuration_keys": [name]}
        response = await call(
            broker, "describe_configs", 4, resources=[resource], include_synonyms=True
        )
        (config,) = response.results[0].configs
        return [(synonym.name, synonym.value, synonym.source) for synonym in config.synonyms]

    async with serving(group_consumer_session_timeout_ms=9_000) as broker:
        assert await synonyms(broker, HEARTBEAT) == [(HEARTBEAT, "5000", 5)]
        configs: dict[str, Any] = {"heartbeat.interval.ms": "700", "session.timeout.ms": "8000"}
        await alter(broker, **configs)
        assert await synonyms(broker, HEARTBEAT) == [(HEARTBEAT, "700", 8)]
        expected = [(SESSION, "8000", 8), (f"group.{SESSION}", "9000", 4)]
        assert await synonyms(broker, SESSION) == expected


@with_share_group()
async def test_group_configs_of_kafka_4_4_are_accepted(broker: Broker) -> None:
    configs = {
        "share.auto.offset.reset": "by_duration:PT0S",
        "share.delivery.count.limit": "25",
        "streams.assignment.interval.ms": "500",
        "streams.assignor.name": "sticky",
        "streams.rack.aware.assignment.tags": "zone,rack",
        "streams.num.warmup.replicas": "3",
    }
    assert (await set_configs(broker, configs, name="g")).error_code is ErrorCode.none
    described = await describe(broker)
    assert {name: described[name][0] for name in configs} == configs
    assert "streams.acceptable.recovery.lag" not in described
    assert broker.group_configs.of("g").share_looks_back_ms == 0


def test_duration_is_stored_in_the_upper_case_that_earlier_releases_read() -> None:
    parsed = parse_group_configs({"share.auto.offset.reset": "by_duration:pt1h"})
    assert parsed == {"share.auto.offset.reset": "by_duration:PT1H"}


@with_share_group()
async def test_dynamic_broker_config_changes_the_default_of_groups(broker: Broker) -> None:
    assert broker.group_configs.of("g").share_assignment_interval_ms == 0
    await set_configs(broker, {"group.share.assignment.interval.ms": "700"}, 4, "")
    assert broker.group_configs.of("g").share_assignment_interval_ms == 700
    assert (await describe(broker))["share.assignment.interval.ms"] == ("700", 3)
