"""Generates docs/reference/configs.md from the config tables, for `make docs`."""

from collections.abc import Iterable, Iterator, Sequence

from tidings.inputs.config_type import Config, ConfigType, Treatment
from tidings.inputs.topic_configs import TOPIC_CONFIG_OF, TOPIC_CONFIGS
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.kafka.configs.client_metrics import SUBSCRIPTION_CONFIGS
from tidings.kafka.configs.group_configs import GROUP_CONFIGS

_PAGE = """\
# Topic configs

`make docs` generates this page from the code that applies the configs. Tidings recognizes all topic
configs of Apache Kafka 4, and treats each in one of three ways.

## Obeyed

| config | type | default | meaning |
|---|---|---|---|
{obeyed}
The retention defaults come from the broker's [settings](settings.md).

## Accepted without effect

The behavior that these configs request holds with any value.

| configs | why |
|---|---|
{accepted}
## Accepted only with their default

Tidings cannot honor any other value, so it rejects it and gives the reason.

| config | default | why |
|---|---|---|
{default_only}
## Broker configs that clients can change

IncrementalAlterConfigs and AlterConfigs change these at run time. All brokers apply a change within
seconds, and it survives restarts. It overrides the setting that a broker was started with, and a
topic's own config overrides both.

```sh
tidings brokers alter --config log.retention.ms=1h
tidings brokers configs
```

A value is set either as the cluster's default, or for one broker (`--node-id 1`). A request
changes only the values that it addresses, so the default applies again when a broker's value is
removed. On a single broker, its own value overrides the default. In a cluster, any broker serves
any partition, so **a value for one broker applies on all**: the latest value that is still set
counts, and DescribeConfigs shows it. Only configs without effect stay with their broker.

| config | meaning |
|---|---|
{brokers}
These set the default of a topic config with a different name:

| broker config | topic config |
|---|---|
{defaults}
These set the default of the topic config with the same name: {same_names}.

These can be changed too, but have no effect:

| configs | why |
|---|---|
{accepted_of_brokers}
## Broker configs that are set at the start

DescribeConfigs returns these as well, and the default of most group configs, under their names
with the prefix `group.`. Most are [settings](settings.md). Clients cannot change them.

| config | meaning |
|---|---|
{fixed}
## Group configs

These can be set before a group exists. A change takes effect with the next heartbeats. Most
defaults and upper limits are [settings](settings.md), such as `group.share.session.timeout.ms` and
`group.share.max.session.timeout.ms`.

```sh
tidings groups alter readers --config consumer.heartbeat.interval.ms=1s
tidings groups configs readers
```

| config | default | meaning |
|---|---|---|
{groups}
## Client metrics subscriptions

`kafka-configs` and `kafka-client-metrics` can create, describe and delete subscriptions, with the
configs {subscription_configs}. They have no effect, as on a Kafka broker
without a telemetry plug-in: clients are not asked for their metrics.
"""


def page() -> str:
    """Render the configuration reference page as Markdown."""
    defaults = TOPIC_CONFIG_OF
    own = [
        config
        for config in BROKER_CONFIGS.values()
        if config.name not in defaults
        and (config.is_changeable or config.name.removeprefix("group.") not in GROUP_CONFIGS)
    ]
    return _PAGE.format(
        obeyed=_table(
            (f"`{config.name}`", _type(config), f"`{config.default}`", _sentence(config))
            for config in _treated(Treatment.OBEYED)
        ),
        accepted=_table(_reasons(_treated(Treatment.ACCEPTED))),
        default_only=_table(
            (f"`{config.name}`", f"`{config.default}`", _sentence(config))
            for config in _treated(Treatment.DEFAULT_ONLY)
        ),
        brokers=_table(
            (f"`{config.name}`", _sentence(config))
            for config in own
            if config.is_changeable and config.treatment is Treatment.OBEYED
        ),
        accepted_of_brokers=_table(
            _reasons(
                config
                for config in own
                if config.treatment is Treatment.ACCEPTED and not config.field
            )
        ),
        fixed=_table(
            (f"`{config.name}`", _sentence(config))
            for config in own
            if not config.is_changeable or (config.treatment is Treatment.ACCEPTED and config.field)
        ),
        defaults=_table(
            (f"`{name}`", f"`{topic}`") for name, topic in defaults.items() if name != topic
        ),
        groups=_table(
            (f"`{config.name}`", f"`{config.default}`" if config.default else "", _sentence(config))
            for config in GROUP_CONFIGS.values()
        ),
        subscription_configs=", ".join(f"`{name}`" for name in SUBSCRIPTION_CONFIGS),
        same_names=", ".join(f"`{name}`" for name, topic in defaults.items() if name == topic),
    )


def _treated(treatment: Treatment) -> list[Config]:
    return [config for config in TOPIC_CONFIGS.values() if config.treatment is treatment]


def _reasons(accepted: Iterable[Config]) -> Iterator[tuple[str, str]]:
    """Group the configs that have no effect by reason, and yield each group with its reason."""
    names: dict[str, list[str]] = {}
    for config in accepted:
        names.setdefault(_sentence(config), []).append(f"`{config.name}`")
    for reason, configs in names.items():
        yield ", ".join(configs), reason


def _table(rows: Iterable[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def _sentence(config: Config) -> str:
    return config.meaning[0].upper() + config.meaning[1:].rstrip(".") + "."


def _type(config: Config) -> str:
    kind = config.type.name.lower()
    if config.choices and config.type is not ConfigType.BOOLEAN:
        kind = " or ".join(config.choices)
        if config.type is ConfigType.LIST:
            kind = f"list of {kind}"
    return kind
