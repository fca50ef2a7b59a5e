"""Descriptions, units and changes of topic and broker configs."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

from tidings.client.changes.config_losses import Changes, Loss
from tidings.client.changes.plan import Plan
from tidings.inputs.config_type import Config, ConfigType, Treatment
from tidings.inputs.quantities import config_in_words, is_unclear, plain_config


def plain[Value: (str, str | None)](configs: Mapping[str, Value]) -> dict[str, Value]:
    """Convert values with units, such as `7d`, to plain numbers."""
    return {name: value and plain_config(name, value) for name, value in configs.items()}


def in_words(configs: Changes) -> list[str]:
    """Return a sentence for each duration or size among some plain values."""
    spelled = {name: value and config_in_words(name, value) for name, value in configs.items()}
    return [f"{name}: {words}." for name, words in spelled.items() if words]


def config_plan(
    typed: Changes, losses: Sequence[Loss], save: Callable[[], Awaitable[None]]
) -> Plan:
    """Plan a change of configs, which `save` makes."""
    configs = plain(typed)

    async def act() -> AsyncIterator[str]:
        await save()
        for name, value in configs.items():
            if value is None:
                yield f"{name} has its default now."
            else:
                yield f"{name} is {config_in_words(name, value) or value} now."

    words, lines = in_words(configs), [loss.words for loss in losses if loss.words]
    # A mistaken unit deletes the records that arrive later too.
    destroys = bool(lines or (losses and any(is_unclear(text or "") for text in typed.values())))
    if len(lines) == 1:
        words, lines = words + lines, []
    elif lines:
        words.append("Records of several topics will be deleted.")
    return Plan(words, act, [loss[:-1] for loss in losses], destroys, lines)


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
