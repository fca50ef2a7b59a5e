"""The sources of settings that click does not read itself: files, and Kafka's variables.

They become the context's `default_map`, which options and our own variables override.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from tidings.cli.settings.resolution import (
    check_kind,
    check_variables,
    set_defaults,
    settings_of,
    unknown,
)
from tidings.cli.settings.security import PER_LISTENER
from tidings.cli.settings.serve import FIELDS
from tidings.cli.settings.values import EnvironmentOption, FilePath
from tidings.inputs.addresses import WILDCARD_HOST
from tidings.inputs.config_files import parse_toml
from tidings.inputs.setting_keys import LISTENER_PREFIX, ResolvedValue, key_of
from tidings.kafka_config.files import read_text

if TYPE_CHECKING:
    from tidings.kafka_config.translation import Translation

_CHOICES = f"{__name__}.choices"
_TRANSLATION = f"{__name__}.translation"


def _remember(context: click.Context, option: click.Parameter, value: object) -> object:
    """Load the sources once both `SOURCE_OPTIONS` are parsed, which may happen in either order."""
    choices = context.meta.setdefault(_CHOICES, {})
    choices[option.name] = value
    if len(choices) == len(SOURCE_OPTIONS):
        _load(context, **choices)
    return value


SOURCE_OPTIONS = [
    EnvironmentOption(
        ["--config"],
        type=FilePath(exists=True, dir_okay=False),
        is_eager=True,
        callback=_remember,
        help="A TOML config file, or Kafka's server.properties. TOML keys are the option names "
        "with underscores instead of hyphens. Options and environment variables override the file.",
    ),
    EnvironmentOption(
        ["--kafka-environment/--no-kafka-environment"],
        default=False,
        is_eager=True,
        callback=_remember,
        help="Also read the KAFKA_* variables of Kafka's container images.",
    ),
]


def kafka_translation(context: click.Context) -> Translation | None:
    """Return the translated Kafka configuration, or None if none was read."""
    translation: Translation | None = context.meta.get(_TRANSLATION)
    return translation


def _load(context: click.Context, *, config: Path | None, kafka_environment: bool) -> None:
    check_variables([str(option.name) for option in context.command.params])
    properties_file = config if config and config.suffix == ".properties" else None
    defaults = {} if config is None or properties_file else _read_toml(context, config)
    if properties_file or kafka_environment:
        translation = _translate(properties_file, kafka_environment=kafka_environment)
        context.meta[_TRANSLATION] = translation
        defaults |= translation.settings
        if kafka_environment and "listen" not in translation.settings:
            defaults.setdefault("host", ResolvedValue("--kafka-environment", WILDCARD_HOST))
    set_defaults(context, defaults)


def _translate(file: Path | None, *, kafka_environment: bool) -> Translation:
    # Imported late, so that a broker without a Kafka configuration starts faster.
    from tidings.kafka_config import environment, properties, translation  # noqa: PLC0415

    kafka_properties = properties.Properties()
    if file is not None:
        kafka_properties.add_file(file)
    if kafka_environment:
        environment.add_environment(kafka_properties, os.environ)
    return translation.translate(
        kafka_properties, FIELDS, [setting.key for setting in PER_LISTENER]
    )


def _read_toml(context: click.Context, file: Path) -> dict[str, ResolvedValue]:
    settings = {setting.key: setting for setting in settings_of(context.command)}
    try:
        document = parse_toml(read_text(file))
    except ValueError as error:
        raise click.BadParameter(
            f"{file} is not valid TOML: {error}.", param_hint="--config"
        ) from error
    values = {}
    for name, table in document.items():
        for key, value in _flatten(name, table):
            values[key] = ResolvedValue(f"{key} in {file}", value)
            if key.startswith(LISTENER_PREFIX):
                continue
            if key not in settings:
                raise click.UsageError(
                    unknown(f"{name} in {file}", key, {key: key for key in settings})
                )
            check_kind(f"{key} in {file}", settings[key], value)
    return values


def _flatten(name: str, value: object) -> Iterator[tuple[str, object]]:
    """Yield the settings under a name; TOML turns dotted names into nested tables."""
    if isinstance(value, dict) and value:
        for inner_name, inner_value in value.items():
            yield from _flatten(f"{name}.{inner_name}", inner_value)
    else:
        yield (key_of(name) if "." in name else name), value
