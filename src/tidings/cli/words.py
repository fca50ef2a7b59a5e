"""Looks at the words of a command line before click parses them."""

import click


def options_by_name(*commands: click.Command) -> dict[str, click.Option]:
    """Return the options under each of their names. An earlier command takes precedence."""
    return {
        name: option
        for command in reversed(commands)
        for option in command.params
        if isinstance(option, click.Option)
        for name in (*option.opts, *option.secondary_opts)
    }


def split_option(word: str) -> tuple[str, str | None]:
    """Split `--name=value` or `-nvalue`. The value is None if the word has none."""
    if word.startswith("--"):
        name, equals, value = word.partition("=")
        return name, value if equals else None
    return (word[:2], word[2:] or None) if word.startswith("-") else (word, None)


def runs_a_program(command: click.Command) -> bool:
    """Whether the words from a command's first argument on are another program's command line."""
    return command.context_settings.get("allow_interspersed_args") is False
