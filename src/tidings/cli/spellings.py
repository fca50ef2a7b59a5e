"""Accepts the options of rpk, kcat and Kafka's own tools, or suggests ours.

A spelling is translated only if it means the same in every tool that has it. A command's own
options always take precedence, so no translation can change the result of a valid command line.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import NamedTuple

import click

from tidings.cli.words import options_by_name, runs_a_program, split_option


class Option(NamedTuple):
    """Another name for one of our options, which takes a value."""

    name: str


class Flag(NamedTuple):
    """A flag that stands for these words. Without words, it selects our default."""

    words: tuple[str, ...] = ()


class Argument(NamedTuple):
    """An option whose value is a positional argument of our command."""


class Hint(NamedTuple):
    """An option or subcommand that has no exact equivalent."""

    advice: str


Spelling = Option | Flag | Argument | Hint

_CONFIG_HINT = Hint("Put client properties in a file, and use --command-config FILE.")
_KCAT: Mapping[str, Spelling] = {
    "-q": Hint("Only records go to standard output, so redirect standard error instead."),
    "-L": Hint("Use `tidings topics`, with list or describe."),
    "-Q": Hint(
        "To find the offset of a time, use `tidings consume` with --from, --count and --json."
    ),
}
_TOPIC = dict.fromkeys(("-t", "--topic"), Argument())
_GROUP = dict.fromkeys(("-g", "--group"), Argument())
_PARTITION = {"-p": Option("--partition")}
_TOPIC_CHANGES: Mapping[str, Spelling] = {
    **_TOPIC,
    "-p": Option("--partitions"),
    **dict.fromkeys(("-c", "--topic-config"), Option("--config")),
}

_OF_OPTION: Mapping[str, Mapping[str, Spelling]] = {
    "--broker": {
        **dict.fromkeys(("--brokers", "--broker-list"), Option("--broker")),
        **dict.fromkeys(("--consumer.config", "--producer.config"), Option("--command-config")),
        **dict.fromkeys(("-X", "-F", "--consumer-property", "--producer-property"), _CONFIG_HINT),
        "--zookeeper": Hint("Use --broker HOST:PORT."),
    },
    "--json": {"-J": Flag(("--json",))},
    "--yes": {"-y": Flag(("--yes",))},
}
"""Spellings for every command that has one of our options."""


def _subcommands(group: str, names: Mapping[str, str]) -> dict[str, Spelling]:
    return {theirs: Hint(f"Use `tidings {group}{ours}`.") for theirs, ours in names.items()}


_OF_COMMAND: Mapping[str, Mapping[str, Spelling]] = {
    "consume": {
        **_TOPIC,
        **dict.fromkeys(("-o", "--offset"), Option("--from")),
        **dict.fromkeys(("-c", "--num", "--max-messages"), Option("--count")),
        **dict.fromkeys(("-C", "-e"), Flag()),
        "--from-beginning": Flag(("--from", "earliest")),
        "-G": Option("--group"),
        **_KCAT,
        "-D": Hint("Use --format with the delimiter, as in --format '%s;'."),
        "-Z": Hint("Use --json, which prints null, or --format with %S, which prints -1 for null."),
        "-O": Hint("Use --format with %o."),
        "-u": Hint("The output is not buffered. Remove the option."),
        **dict.fromkeys(("-s", "-r"), Hint("Use --decode, which finds the schemas itself.")),
        "-K": Hint("Use --keys, or --format."),
        "--property": Hint("To print keys, use --keys. For other fields, use --format or --json."),
        "--isolation-level": Hint(
            "The default is read_committed. Use --uncommitted for the other."
        ),
        "--timeout-ms": Hint("The command stops at the end of the topic, unless you add --follow."),
    },
    "produce": {
        **_TOPIC,
        "-P": Flag(),
        **_KCAT,
        "-D": Hint("Records are lines. For one record with line breaks, use --format whole."),
        "-l": Hint("Use --file FILE --format lines."),
        "-f": Hint("Use --file to read a file, or --key-separator to split lines."),
        "--compression-codec": Option("--compression"),
        "--key": Hint(
            "Use --key-field FIELD to take each key from a field, or --constant-key KEY to give "
            "all records the same key."
        ),
        "--property": Hint("To read keys, use --key-separator."),
    },
    "export": {**_TOPIC, **_PARTITION},
    "topics": {
        **_subcommands("topics ", {f"--{n}": n for n in ("list", "describe", "create", "delete")}),
        **_subcommands("topics ", {"ls": "list", "trim-prefix": "purge"}),
        **_subcommands(
            "topics ", dict.fromkeys(("--alter", "alter-config", "add-partitions"), "alter")
        ),
        **_subcommands("", {"produce": "produce", "consume": "consume"}),
    },
    "topics create": {
        **_TOPIC_CHANGES,
        **dict.fromkeys(("-r", "--replication-factor"), Option("--replicas")),
    },
    "topics alter": _TOPIC_CHANGES,
    "topics describe": _TOPIC,
    "topics delete": _TOPIC,
    "topics purge": {**_TOPIC, **_PARTITION, "--offset": Option("--before")},
    "tables rebuild": _TOPIC,
    "groups": {
        **_subcommands("groups ", {f"--{name}": name for name in ("list", "describe", "delete")}),
        **_subcommands("groups ", {"ls": "list", "seek": "reset", "--reset-offsets": "reset"}),
    },
    "groups describe": _GROUP,
    "groups delete": _GROUP,
    "groups reset": {
        **_GROUP,
        **_PARTITION,
        **{f"--to-{name}": Flag(("--to", name)) for name in ("earliest", "latest", "current")},
        "-t": Option("--topic"),
        "--execute": Flag(("--yes",)),
        "--to-offset": Hint("Use --to OFFSET."),
        "--to-datetime": Hint("Use --to TIME. Without a UTC offset, it is a local time."),
        "--by-duration": Hint("Use --to with a relative time, such as -2h."),
        "--shift-by": Hint("Use --to +N or --to -N."),
    },
}
"""Spellings by command."""


def spellings_of(path: str, command: click.Command) -> dict[str, Spelling]:
    """Return the other tools' spellings for a command, such as `topics create`."""
    own = options_by_name(command)
    tables = [table for name, table in _OF_OPTION.items() if name in own]
    tables.append(_OF_COMMAND.get(path, {}))
    return {
        name: spelling for table in tables for name, spelling in table.items() if name not in own
    }


def translate(path: str, command: click.Command, words: Sequence[str]) -> list[str]:
    """Return the arguments of a command in our spelling.

    Raises:
        UsageError: A word has no exact equivalent. The message suggests what to use.
    """
    own, spellings = options_by_name(command), spellings_of(path, command)
    result: list[str] = []
    arguments: list[str] = []
    rest: Iterator[str] = iter(words)
    while (word := next(rest, None)) is not None:
        name, attached = split_option(word)
        match spellings.get(name):
            case _ if word == "--":
                return [*result, "--", *arguments, *rest]
            case Hint(advice):
                raise click.UsageError(f"`tidings {path}` has no {name}. {advice}")
            case Option(ours):
                result += [ours, _value(name, attached, rest)]
                _check_offset(name, result[-1])
            case Argument():
                arguments.append(_value(name, attached, rest))
            case Flag() if word == "--execute" and "--export" in words:
                # Kafka's tool would also move the group.
                raise click.UsageError(
                    "--export changes nothing, so it cannot be combined with --execute. Run the "
                    "command once with each option."
                )
            case Flag(ours) if attached is None:
                result += ours
            case Flag(ours) if not name.startswith("--"):
                result += ours
                rest = chain([f"-{attached}"], rest)  # More short options follow, as in -Ce.
            case _ if isinstance(command, click.Group) and word in command.commands:
                subcommand = command.commands[word]
                return [*result, word, *translate(f"{path} {word}", subcommand, list(rest))]
            case _ if not word.startswith("-") and runs_a_program(command):
                return [*result, word, *rest]
            case _:
                has_value = name in own and not own[name].is_flag and attached is None
                result += [word, *islice(rest, own[name].nargs if has_value else 0)]
    return [*result, "--", *arguments] if arguments else result


def _value(name: str, attached: str | None, rest: Iterator[str]) -> str:
    value = next(rest, None) if attached is None else attached
    if value is None:
        raise click.UsageError(f"Option '{name}' requires an argument.")
    return value


def _check_offset(name: str, value: str) -> None:
    """Reject `--offset -N`, which counts from the end in kcat and rpk, but is a time for us."""
    if name in ("-o", "--offset") and value.startswith("-") and value[1:].isdecimal():
        raise click.UsageError(
            f"{name} cannot count from the end of a partition. To print the newest records, use "
            f"the option --last {value[1:]} of `tidings consume`."
        )
