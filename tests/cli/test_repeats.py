"""A repeated option adds its value, or is an error. No command keeps only the last value."""

import json
import shlex
import subprocess

import click
import pytest
from click.testing import CliRunner
from pyarrow.parquet import read_table

from tests import ROOT
from tests.support.cli.commands import all_commands
from tidings.cli import main
from tidings.cli.repeats import LISTS, merge_repeats
from tidings.cli.words import options_by_name
from tidings.testing import broker
from tidings.testing.security import Security

COMMANDS = all_commands()


def merged(line):
    name, *words = shlex.split(line)
    return shlex.join(merge_repeats(name, COMMANDS[name], words))


def invoke(line, **environment):
    return CliRunner().invoke(
        main, shlex.split(line), env={"TIDINGS_BROKER": "127.0.0.1:1"} | environment
    )


@pytest.mark.parametrize("path", [path for path in COMMANDS if path not in ("", "tidings")])
def test_no_option_of_any_command_drops_a_value(path):
    command = COMMANDS[path]
    for name, option in options_by_name(command, *getattr(command, "also_takes", ())).items():
        if option.is_flag or option.multiple:
            continue
        line = f"{path} {name} one {name} two"
        if separator := LISTS.get(path, {}).get(name):
            assert shlex.split(merged(line))[-2:] == [name, f"one{separator}two"]
        else:
            with pytest.raises(click.UsageError, match="given twice"):
                merged(line)


def test_every_listed_option_exists():
    for path, separators in LISTS.items():
        command = COMMANDS[path]
        assert (
            separators.keys()
            <= options_by_name(command, *getattr(command, "also_takes", ())).keys()
        )


@pytest.mark.parametrize(
    "line",
    [
        "consume a --count=1 -n2",
        "consume a -fn1 --max-messages 2",
        "consume a --from latest --from-beginning",
        "consume a -g g --commit --no-commit",
        "consume a -b 127.0.0.1:1 --bootstrap-server 127.0.0.1:2",
        "topics -b 127.0.0.1:1 list -b 127.0.0.1:2",
        "groups reset g --all-topics --to-earliest --to-latest",
        "run --listener-name-a-ssl-key-password secret --listener.name.a.ssl.key.password x true",
        "run --listener-name-a-ssl-client-auth none --partitions 1 --partitions 2 -- true",
        "trouble --no-auto-create --retention-ms 1 --retention-ms 2 -- true",
    ],
)
def test_different_values_are_a_usage_error_in_every_spelling(line):
    result = invoke(line)
    assert (result.exit_code, "Remove one of them." in result.stderr) == (2, True)
    assert "secret" not in result.stderr


@pytest.mark.parametrize(
    "line",
    [
        "consume a -n 1 --count=1 -f --follow",
        "consume a --key --count --key --count --count 1",
        "consume --count 1 -- --count --count=2",
        "run --partitions 1 pytest --partitions 2 --partitions 3",
        "trouble --no-auto-create pytest --runs 2 --runs 3",
    ],
)
def test_equal_values_and_the_options_of_another_program_are_unchanged(line):
    assert merged(line) == line.partition(" ")[2]


@pytest.mark.extended
def test_options_of_make_override_the_defaults_of_the_challenge():
    command = ["make", "--dry-run", "challenge", "OPTIONS=--rate 5 --nemesis=kill"]
    line = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    (line,) = [each.partition("tidings ")[2] for each in line if "tidings challenge" in each]
    assert "--node-count=5" in merged(line)
    assert merged(line).endswith("--nemesis-interval=5 --rate 5 --nemesis=kill")


@pytest.mark.real
def test_acls_take_several_users_hosts_and_operations():
    security = Security(protocol="SASL_PLAINTEXT", users={"admin": "a"}, super_users=["admin"])
    with broker(security=security) as kafka:

        def acls(line):
            # The group's option overrides the variable, as the command's option does.
            options = f"-b {kafka.bootstrap_servers} --user admin"
            result = invoke(f"acls {options} {line}", TIDINGS_PASSWORD="a", TIDINGS_USER="nobody")
            assert result.exit_code == 0, result.output
            return result.stdout

        acls(
            "add --topic t --group g --principal a --principal b --principal c --host 10.0.0.1 "
            "--host 10.0.0.2 --allow read --allow describe"
        )
        assert len(json.loads(acls("list --json"))) == 24
        assert len(json.loads(acls("list --json --topic t --group g --principal a"))) == 8
        acls("remove --principal a --principal b")
        assert {row["principal"] for row in json.loads(acls("list --json"))} == {"User:c"}


@pytest.mark.real
def test_repeated_partition_selects_each(tmp_path):
    with broker() as kafka:
        kafka.create_topic("news", 3)
        for number in range(3):
            kafka.append("news", [f"in-{number}"], partition=number)

        def run(line):
            return invoke(f"{line} --partition 2 --partition 0 -b {kafka.bootstrap_servers}")

        printed = [*map(json.loads, run("consume news --json").stdout.splitlines())]
        assert {(row["value"], row["partition_count"]) for row in printed} == {
            ("in-0", 3),
            ("in-2", 3),
        }
        assert "has no partition 7" in run("consume news -p 7").stderr
        run(f"export news --to {tmp_path}/out.parquet")
        assert sorted(read_table(tmp_path / "out.parquet")["partition"].to_pylist()) == [0, 2]
        run("topics purge news --before latest --yes")
        assert [record.value for record in kafka.records("news")] == [b"in-1"]
