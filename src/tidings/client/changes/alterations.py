"""Plans to change the configs of a topic, a group or the brokers, and to add partitions."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass

from tidings.client.changes import config_losses
from tidings.client.changes.config_losses import Changes, Loss
from tidings.client.changes.plan import Plan
from tidings.client.cluster import Cluster
from tidings.client.configs import ALL_BROKERS, ConfigResourceType, change_configs, describe_configs
from tidings.client.topics import add_partitions
from tidings.clock import SystemClock
from tidings.inputs.quantities import config_in_words, counted, is_unclear, plain_configs


@dataclass(frozen=True)
class Alteration:
    """A request to change configs."""

    owner: ConfigResourceType
    name: str
    configs: Changes
    """The values as the user has typed them."""
    partitions: int | None = None
    """The new partition count of a topic."""
    asks: bool = True
    """False if the front end does not ask. The plan then does not look for what is lost."""
    has_units: bool = True
    """Whether values such as `7d` and `1GiB` are converted, or passed to the broker as they are."""
    doubts_units: bool = False
    """Whether the plan spells out durations and sizes, and asks about a stricter limit with an
    unclear unit even if that deletes nothing yet.
    """
    replaces_overrides: bool = False
    """Whether a default for all brokers also replaces the own value of the only broker."""


async def plan_alteration(cluster: Cluster, change: Alteration) -> Plan:
    """Plan a change of configs. It needs a confirmation only if it can delete something.

    Raises:
        InvalidRequest: A unit is invalid.
        BrokerRefused: The topic does not exist, or the user may not see its configs.
    """
    name, count = change.name, change.partitions
    configs = plain_configs(change.configs) if change.has_units else change.configs

    async def act() -> AsyncIterator[str]:
        # Partitions cannot be removed again, so they are added last. They are validated first,
        # because the configs may delete records.
        if configs and count is not None:
            await add_partitions(cluster, name, count, is_try=True)
        if configs or count is None:
            await change_configs(cluster, change.owner, name, configs)
            if change.replaces_overrides and name == ALL_BROKERS:
                await _remove_overrides(cluster, configs)
            for config, value in configs.items():
                state = "has its default" if value is None else f"is {_spelled(config, value)}"
                yield f"{config} {state} now."
        if count is not None:
            await add_partitions(cluster, name, count)
            yield f"{name} has {counted(count, 'partition')}."

    losses = await _losses(cluster, change, configs) if change.asks else []
    lines = [loss.words for loss in losses if loss.words]
    # A mistaken unit deletes the records that arrive later too.
    is_doubtful = change.doubts_units and any(is_unclear(v or "") for v in change.configs.values())
    destroys = bool(lines or (losses and is_doubtful))
    words = in_words(configs) if change.doubts_units else []
    if len(lines) == 1:
        words, lines = words + lines, []
    elif lines:
        words.append("Records of several topics will be deleted.")
    facts = [(loss.topic, loss.topic_id, loss.old_configs) for loss in losses]
    return Plan(words, act, facts, destroys, lines)


def in_words(configs: Changes) -> list[str]:
    """Return a sentence for each duration or size among some plain values."""
    spelled = {name: value and config_in_words(name, value) for name, value in configs.items()}
    return [f"{name}: {words}." for name, words in spelled.items() if words]


def _spelled(name: str, value: str) -> str:
    return config_in_words(name, value) or value


async def _losses(cluster: Cluster, change: Alteration, configs: Changes) -> list[Loss]:
    now_ms = SystemClock().now_ms()
    match change.owner:
        case ConfigResourceType.TOPIC:
            return await config_losses.of_topic(cluster, change.name, configs, now_ms)
        case ConfigResourceType.BROKER:
            return await config_losses.of_brokers(cluster, change.name, configs, now_ms)
        case ConfigResourceType.GROUP:
            return []


async def _remove_overrides(cluster: Cluster, defaults: Mapping[str, str | None]) -> None:
    """If there is only one broker, remove its own values that would override new defaults."""
    node, *others = (await cluster.metadata([])).brokers
    if others:
        return
    overrides: dict[str, str | None] = {
        config.name: None
        for config in await describe_configs(cluster, ConfigResourceType.BROKER, str(node.node_id))
        if config.name in defaults and config.is_set and config.value != defaults[config.name]
    }
    if overrides:
        await change_configs(cluster, ConfigResourceType.BROKER, str(node.node_id), overrides)
