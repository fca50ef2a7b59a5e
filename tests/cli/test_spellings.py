"""Tests for option aliases from rpk, kcat and Kafka's tools."""

import shlex

import pytest
from click.testing import CliRunner

from tests import ROOT
from tests.support.cli.commands import all_commands
from tidings.cli import main
from tidings.cli.spellings import Flag, Hint, Option, spellings_of, translate

COMMANDS = all_commands()


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.mark.parametrize(
    ("command_line", "expected"),
    [
        ("consume --topic a --from-beginning --max-messages=2", "--from earliest --count 2 -- a"),
        ("consume -C -e -ta -o end -c1 -J b", "--from end --count 1 --json b -- a"),
        ("consume --brokers h:1 --topic -odd -- -t", "--broker h:1 -- -odd -t"),
        ("consume a --grep --topic --key -t", "a --grep --topic --key -t"),
        ("topics -b list create -t a -p 3 -r 1", "-b list create --partitions 3 --replicas 1 -- a"),
        ("groups reset -g g -t a --to-latest --execute", "reset --topic a --to latest --yes -- g"),
        ("consume -CeJ -t a", "--json -- a"),
        ("cost --brokers 5", "--brokers 5"),
        ("trouble --topic a kcat -C -t a", "--topic a kcat -C -t a"),
    ],
)
def test_aliases_are_translated_to_native_options(command_line, expected):
    name, *words = shlex.split(command_line)
    assert translate(name, COMMANDS[name], words) == shlex.split(expected)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("consume a -o -5000", "--last 5000"),
        ("consume a -f '%s\\n'", "use --format"),
        ("consume a -X a=b", "--command-config"),
        ("consume a -q", "redirect standard error"),
        ("consume -Ceq -t a", "redirect standard error"),
        ("consume a -D ';'", "--format '%s;'"),
        ("consume a -Z", "--json"),
        ("produce a -q", "redirect standard error"),
        ("produce a -D ';'", "--format whole"),
        ("consume --topic", "requires an argument"),
        ("topics --create --topic a", "`tidings topics create`"),
        ("topics consume a", "`tidings consume`"),
        ("groups reset g --shift-by 5", "--to +N"),
        ("groups reset g --all-topics --to-latest --export --execute", "once with each"),
    ],
)
def test_unsupported_alias_gets_advice(line, advice):
    result = CliRunner().invoke(main, shlex.split(line), env={"TIDINGS_BROKER": "127.0.0.1:1"})
    assert result.exit_code != 0
    assert advice in result.stderr


def test_every_alias_is_documented_and_maps_to_an_option():
    page = (ROOT / "docs" / "reference" / "command-line.md").read_text()
    for path, command in COMMANDS.items():
        native_options = {name for option in command.params for name in option.opts}
        for name, spelling in spellings_of(path, command).items():
            match spelling:
                case Option(target) | Flag((target, *_)):
                    assert target in native_options, (path, name)
            assert isinstance(spelling, Hint) or f"`{name}" in page, name


@pytest.mark.real
def test_aliases_work_end_to_end(run, kafka):
    run("topics", "create", "--topic", "news", "-p", "2", "--replication-factor", "1")
    run("produce", "-P", "-t", "news", "-p", "1", "-K", ":", "-H", "a=b", stdin="k:1\nl:2\nm:3\n")
    assert run("consume", "--topic", "news", "--from-beginning", "-n", "2").stdout == "1\n2\n"
    assert run("consume", "news", "-p", "1", "--offset", "2", "-g", "g").stdout == "3\n"
    run("groups", "reset", "--group", "g", "-t", "news", "--to-earliest", "--execute")
    assert kafka.committed("g", "news") == {0: 0, 1: 0}
