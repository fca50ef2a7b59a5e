"""Configs of topics and brokers: what they mean, and how people write them."""

from collections.abc import Mapping
from typing import TypeVar

from tidings.inputs.quantities import plain_config
from tidings.topics.config_type import Config, ConfigType, Treatment

Value = TypeVar("Value", str, str | None)


def plain(configs: Mapping[str, Value]) -> dict[str, Value]:
    """Return configs without the units that people write, such as `7d`."""
    return {name: value and plain_config(name, value) for name, value in configs.items()}


def explained(config: Config) -> dict[str, object]:
    """Return for the page what a config means and takes."""
    is_boolean = config.type is ConfigType.BOOLEAN
    return {
        "name": config.name,
        "default": config.default,
        "choices": ("true", "false") if is_boolean else config.choices,
        "takes_several": config.type is ConfigType.LIST,
        "meaning": config.meaning,
        "is_obeyed": config.treatment is Treatment.OBEYED,
    }
