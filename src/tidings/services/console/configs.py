"""Descriptions of topic and broker configs."""

from tidings.inputs.config_type import Config, ConfigType, Treatment


def explained(config: Config) -> dict[str, object]:
    """Return the description and the valid values of a config."""
    is_boolean = config.type is ConfigType.BOOLEAN
    return {
        "name": config.name,
        "default": config.default,
        "choices": ("true", "false") if is_boolean else config.choices,
        "takes_several": config.type is ConfigType.LIST,
        "meaning": config.meaning,
        "is_obeyed": config.treatment is Treatment.OBEYED,
    }
