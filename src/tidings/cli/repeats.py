"""Handles the options that a command line repeats, of which click would keep only the last.

An option that is declared with `multiple` gets all values. The values of an option in `LISTS` are
joined. Any other option may repeat only with the same value.
"""

from collections.abc import Sequence

import click

from tidings.cli.words import options_by_name, runs_a_program, split_option
from tidings.inputs.setting_keys import LISTENER_PREFIX, key_of

_BROKER_LISTS = {
    "--advertise": ",",
    "--client-zones": ";",
    "--connections-per-ip-overrides": ",",
    "--console-name": ",",
    "--listen": ",",
    "--listener-security-protocol-map": ",",
    "--sasl-enabled-mechanisms": ",",
    "--sasl-oauthbearer-expected-audience": ",",
    "--super-users": ";",
    "--topic-defaults": ";",
}

LISTS = {
    "acls add": {"--allow": ",", "--deny": ","},
    "challenge": {"--compare": ",", "--nemesis": ",", "--nodes": ",", "--partition": ","},
    "console": {"--name": ","},
    "sim": {"--without": ","},
    "tables rebuild": {"--types": ","},
    **dict.fromkeys(("serve", "run", "trouble"), _BROKER_LISTS),
}
"""By command, the options whose value is a list, each with its separator."""

_ON, _OFF = "\0on", "\0off"
"""The values of a flag. No argument can have a NUL character."""


def merge_repeats(path: str, command: click.Command, words: Sequence[str]) -> list[str]:
    """Return the arguments of a command, such as `topics`, with the values of each list joined.

    Raises:
        UsageError: Another option has two different values, also in a group and its subcommand.
    """
    options = _options(command)
    result: list[str] = []
    # By option: its value, and where that is in the result.
    given: dict[str, tuple[str, int]] = {}
    rest = list(reversed(words))
    while rest:
        word = rest.pop()
        name, value = split_option(word)
        option = options.get(name)
        if word == "--" or (runs_a_program(command) and not word.startswith("-")):
            return [*result, word, *reversed(rest)]
        if isinstance(command, click.Group) and word in command.commands:
            path, command = f"{path} {word}", command.commands[word]
            options = _options(command)
        if option is not None and option.is_flag:
            _check_same(
                given, str(option.name), name, _ON if name in option.opts else _OFF, len(result)
            )
            if value is not None and not name.startswith("--"):
                word = name  # More short options follow, as in -fn5.
                rest.append(f"-{value}")
        elif option is not None or key_of(name).startswith(f"__{LISTENER_PREFIX}"):
            if value is None and not rest:
                return [*result, word]
            typed = [word, rest.pop()] if value is None else [word]
            value = typed[1] if value is None else value
            key = key_of(name) if option is None else str(option.name)
            if (separator := LISTS.get(path, {}).get(name)) and key in given:
                result[given[key][1]] += separator + value
                continue
            result += typed
            if option is None or not option.multiple:
                _check_same(given, key, name, value, len(result) - 1)
            continue
        result.append(word)
    return result


def _options(command: click.Command) -> dict[str, click.Option]:
    """Return a command's options, and those of the commands in its attribute `also_takes`."""
    return options_by_name(command, *getattr(command, "also_takes", ()))


def _check_same(
    given: dict[str, tuple[str, int]], key: str, name: str, value: str, place: int
) -> None:
    # The message omits the values, which may be secrets.
    if given.setdefault(key, (value, place))[0] != value:
        problem = (
            "contradicts an earlier option"
            if value in (_ON, _OFF)
            else "is given twice, with different values"
        )
        raise click.UsageError(f"{name} {problem}. Remove one of them.")
