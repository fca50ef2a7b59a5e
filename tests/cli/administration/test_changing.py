"""Tests for the commands that reset offsets and alter topics, against a real broker."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Consumer, ShareConsumer, TopicPartition

from tidings.cli import main
from tidings.cli.administration.offset_files import OFFSETS_FILE_BYTES_MAX
from tidings.errors import InvalidRequest
from tidings.testing.real_broker import RunningBroker

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker: RunningBroker) -> RunningBroker:
    module_broker.reset()
    module_broker.create_topic("news", partitions=2)
    module_broker.append("news", [b"%d" % number for number in range(10)], partition=0)
    module_broker.append("news", [b"%d" % number for number in range(4)], partition=1)
    return module_broker


Run = Callable[..., Result]


def commit(kafka: RunningBroker, *offsets: int, group: str = "readers") -> None:
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": group})
    partitions = [TopicPartition("news", number, offset) for number, offset in enumerate(offsets)]
    consumer.commit(offsets=partitions, asynchronous=False)
    consumer.close()


def committed_offsets(run: Run, group: str = "readers") -> list[int]:
    description = msgspec.json.decode(run("groups", "describe", group, "--json").stdout)
    return [row["committed_offset"] for row in description["partitions"]]


@pytest.mark.parametrize(
    ("target", "offsets"),
    [
        ("earliest", [0, 0]),
        ("latest", [10, 4]),
        ("current", [5, 2]),
        ("4", [4, 4]),
        ("+3", [8, 4]),
        ("-3", [2, 0]),
        ("-1h", [0, 0]),
        ("2100-01-01", [10, 4]),
        ("4102444800000", [10, 4]),
    ],
)
def test_reset_applies_to_all_partitions_of_a_topic(
    run: Run, kafka: RunningBroker, target: str, offsets: list[int]
) -> None:
    commit(kafka, 5, 2)
    result = run("groups", "reset", "readers", "--topic", "news", "--to", target, "--yes")
    assert [line.split() for line in result.stdout.splitlines()] == [
        ["TOPIC", "PARTITION", "OLD", "NEW"],
        ["news", "0", "5", str(offsets[0])],
        ["news", "1", "2", str(offsets[1])],
    ]
    assert committed_offsets(run) == offsets


def test_reset_applies_to_one_partition(run: Run, kafka: RunningBroker) -> None:
    commit(kafka, 5, 2)
    options = ["--topic", "news", "--partition", "1", "--to", "earliest", "--yes"]
    run("groups", "reset", "readers", *options)
    assert committed_offsets(run) == [5, 0]


def test_reset_requires_confirmation_and_honors_dry_run(run: Run, kafka: RunningBroker) -> None:
    commit(kafka, 5, 2)
    command = ["groups", "reset", "readers", "--all-topics", "--to", "latest"]
    assert "--yes" in run(*command, status=1, stdin="").stderr
    run(*command, status=1, stdin="n\n")
    run(*command, "--dry-run")
    assert committed_offsets(run) == [5, 2]
    run(*command, stdin="y\n")
    assert committed_offsets(run) == [10, 4]


@pytest.mark.parametrize("target", ["1", "-100", "beginning"])
def test_reset_does_not_go_below_the_log_start(run: Run, kafka: RunningBroker, target: str) -> None:
    commit(kafka, 8, 2)
    run("topics", "purge", "news", "--partition", "0", "--before", "4", "--yes")
    run(
        "groups", "reset", "readers", "--topic", "news", "--partition", "0", "--to", target, "--yes"
    )
    assert committed_offsets(run) == [4, 2]


def test_reset_leaves_other_topics_and_uncommitted_partitions(
    run: Run, kafka: RunningBroker
) -> None:
    commit(kafka, 5, 2)
    kafka.create_topic("mail", 2)
    kafka.append("mail", [b"a", b"b"], partition=0)
    reset = ["groups", "reset", "readers", "--topic", "mail", "--yes", "--json"]
    moves = msgspec.json.decode(run(*reset, "--partition", "0", "--to", "latest").stdout)
    assert moves == [{"topic": "mail", "partition": 0, "old": None, "new": 2}]
    run(*reset, "--to", "-1")
    assert kafka.committed("readers", "mail") == {0: 1}
    assert kafka.committed("readers", "news") == {0: 5, 1: 2}


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--topic news", "either --to or --from-file"),
        ("--from-file - --to latest", "either --to or --from-file"),
        ("--from-file - --topic news", "cannot be combined"),
        ("--from-file - --all-topics", "cannot be combined"),
        ("--from-file - --partition 0", "cannot be combined"),
    ],
)
def test_reset_rejects_ambiguous_options(run: Run, options: str, error: str) -> None:
    assert error in run("groups", "reset", "readers", "--yes", *options.split(), status=2).stderr


def test_reset_fails_unless_it_can_move_what_was_named(run: Run, kafka: RunningBroker) -> None:
    reset = ["groups", "reset", "readers", "--topic", "news", "--yes"]
    assert "no committed offsets" in run(*reset, "--create", "--to", "+1", status=1).stderr
    commit(kafka, 5, 2)
    partitions = ["--partition", "0", "--partition", "9"]
    assert "no partition 9" in run(*reset, *partitions, "--to", "latest", status=1).stderr
    assert committed_offsets(run) == [5, 2]


def test_reset_rejects_a_file_that_it_could_read_only_in_part(
    run: Run, kafka: RunningBroker, tmp_path: Path
) -> None:
    commit(kafka, 5, 2)
    path = tmp_path / "offsets.csv"
    reset = ["groups", "reset", "readers", "--from-file", str(path), "--yes"]
    path.write_bytes(b"news,0,1".ljust(OFFSETS_FILE_BYTES_MAX, b"\n") + b"news,1,1")
    assert "too large" in run(*reset, status=1).stderr
    path.write_text("news,0,1\ntopic,partition,offset\n")
    assert "Line 2" in run(*reset, status=1).stderr
    path.write_text("x,readers,news,0,1\n")
    assert "Line 1" in run(*reset, status=1).stderr
    assert committed_offsets(run) == [5, 2]


def test_reset_to_a_time_before_1970_goes_to_the_start(run: Run, kafka: RunningBroker) -> None:
    commit(kafka, 5, 2)
    run("groups", "reset", "readers", "--all-topics", "--to", "1969-12-31T23:59:59.999Z", "--yes")
    assert committed_offsets(run) == [0, 0]


def test_exported_offsets_can_be_restored(run: Run, kafka: RunningBroker, tmp_path: Path) -> None:
    commit(kafka, 5, 2)
    options = ["--all-topics", "--to", "current", "--export"]
    saved = run("groups", "reset", "readers", *options).stdout
    assert saved == "news,0,5\nnews,1,2\n"
    run("groups", "reset", "readers", "--all-topics", "--to", "latest", "--yes")
    # Kafka's format for several groups, as Excel saves it.
    lines = "".join(f'"readers",{line}\r\n' for line in saved.splitlines())
    (tmp_path / "offsets.csv").write_bytes(b"\xef\xbb\xbf" + lines.encode() + b'"other","news",0,1')
    run("groups", "reset", "readers", "--from-file", str(tmp_path / "offsets.csv"), "--yes")
    assert committed_offsets(run) == [5, 2]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("news,0,5\nnews,zero,5\n", "Line 2 is not topic,partition,offset"),
        ("news,0,5\nnews,0,6\n", "Line 2 repeats partition 0 of news"),
        ("news,1,3\nnews,0,5,000\n", "Line 2 is not topic,partition,offset"),
        ("other,news,0,5\n", "no offsets for readers"),
        ("news,7,5\n", "news has no partition 7"),
        ("gone,0,5\n", "topic gone: the topic or partition does not exist"),
    ],
)
def test_invalid_offset_file_changes_nothing(
    run: Run, kafka: RunningBroker, text: str, error: str
) -> None:
    commit(kafka, 5, 2)
    command = ["groups", "reset", "readers", "--from-file", "-", "--yes"]
    assert error in run(*command, stdin=text, status=1).stderr
    assert committed_offsets(run) == [5, 2]


@pytest.mark.parametrize(
    "text",
    [
        "news;0;7\rnews;1;3\r",
        "news\t0\t7\t\r\n\t\t\t\r\nnews\t1\t3\t\r\n",
        "sep=;\nTopic;Partition;Offset\nnews;0;7\nnews;1;3",
    ],
)
def test_offset_file_accepts_spreadsheet_dialects(run: Run, kafka: RunningBroker, text) -> None:
    commit(kafka, 5, 2)
    run("groups", "reset", "readers", "--from-file", "-", "--yes", stdin=text)
    assert committed_offsets(run) == [7, 3]


def test_misspelled_group_is_created_only_with_create_option(
    run: Run, kafka: RunningBroker
) -> None:
    commit(kafka, 5, 2)
    command = ["groups", "reset", "raeders", "--topic", "news", "--to", "earliest", "--yes"]
    assert "Did you mean readers?" in run(*command, status=1).stderr
    assert "raeders" not in run("groups", "list").stdout
    run(*command, "--create")
    assert committed_offsets(run, "raeders") == [0, 0]


@pytest.mark.parametrize("group", ["billing", "readers-v2", "readers2"])
def test_offsets_can_be_set_before_a_group_exists(run, kafka, group) -> None:
    commit(kafka, 5, 2)
    command = ["groups", "reset", group, "--topic", "news", "--to", "latest", "--yes"]
    assert f"Group {group} does not exist. To create" in run(*command, status=1).stderr
    assert f"group {group} does not exist" in run(*command, "--dry-run").stderr
    assert group not in run("groups", "list").stdout
    run(*command, "--create")
    assert committed_offsets(run, group) == [10, 4]


def test_reset_rejects_epoch_seconds_as_offset(run: Run, kafka: RunningBroker) -> None:
    commit(kafka, 5, 2)
    command = ["groups", "reset", "readers", "--topic", "news", "--yes", "--to"]
    assert "2023-11-14T22:13:20Z" in run(*command, "1700000000", status=1).stderr
    assert committed_offsets(run) == [5, 2]


@pytest.mark.parametrize("source", ["--topic news --to 7", "--from-file -"])
@pytest.mark.parametrize("committed", [(5, 2), (5,)])
def test_offset_beyond_the_end_skips_unread_records_only_with_clamp(run, kafka, source, committed):
    commit(kafka, *committed)
    command, lines = ["groups", "reset", "readers", *source.split()], "news,0,7\nnews,1,7\n"
    for option in ("--yes", "--dry-run"):
        error = run(*command, option, stdin=lines, status=1).stderr
        assert "partition 1 of news ends at 4" in error
    assert committed_offsets(run) == list(committed)
    run(*command, "--yes", "--clamp", stdin=lines)
    assert committed_offsets(run) == [7, 4]
    run(*command, "--yes", stdin=lines)  # Nothing is left to skip.


def test_active_group_cannot_be_reset(run: Run, kafka: RunningBroker) -> None:
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "readers"}
    consumer = Consumer({**settings, "auto.offset.reset": "earliest", "client.id": "worker"})
    consumer.subscribe(["news"])
    assert consumer.poll(60)
    command = ["groups", "reset", "readers", "--topic", "news", "--to", "latest", "--yes"]
    stderr = run(*command, status=1).stderr
    assert "while it is active" in stderr
    assert "worker@127.0.0.1" in stderr
    assert "NEW" in run(*command, "--dry-run").stdout
    assert run(*command, "--export").stdout == "news,0,10\nnews,1,4\n"
    consumer.close()


def test_share_group_can_be_reset(run: Run, kafka: RunningBroker) -> None:
    consumer = ShareConsumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": "queue"})
    consumer.subscribe(["news"])
    consumer.poll(1)
    consumer.close()
    run("groups", "reset", "queue", "--topic", "news", "--to", "earliest", "--yes")
    description = msgspec.json.decode(run("groups", "describe", "queue", "--json").stdout)
    assert [row["committed_offset"] for row in description["partitions"]] == [0, 0]


def test_share_group_can_be_created_before_its_first_worker(run, kafka) -> None:
    command = ["groups", "reset", "queue", "--topic", "news", "--to", "earliest", "--yes"]
    run(*command, "--create", "--type", "share")
    assert kafka.committed("queue", "news") == {0: 0, 1: 0}
    (listed,) = json.loads(run("groups", "list", "--json").stdout)
    assert (listed["type"], listed["lag"]) == ("share", 14)
    assert "is a share group" in run(*command, "--create", "--type", "consumer", status=1).stderr
    with ShareConsumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": "queue"}) as one:
        one.subscribe(["news"])
        assert any(one.poll(1) for _ in range(60))


@pytest.mark.parametrize(
    ("kind", "name", "default"),
    [
        (["groups", "{}", "queue"], "share.redelivery.backoff.ms", "0"),
        (["brokers", "{}"], "log.cleaner.delete.retention.ms", "86400000"),
        (["brokers", "{}", "--node-id", "1"], "log.cleaner.delete.retention.ms", "86400000"),
    ],
)
def test_configs_of_groups_and_brokers_are_shown_and_changed(run, kind, name, default) -> None:
    def shown():
        rows = json.loads(run(*(word.format("configs") for word in kind), "--json").stdout)
        return next((row["value"], row["is_set"]) for row in rows if row["name"] == name)

    alter = [word.format("alter") for word in kind]
    run(*alter, "--config", f"{name}=5s")
    assert shown() == ("5000", True)
    run(*alter, "--default", name)
    assert shown() == (default, False)
    assert "nosuch" in run(*alter, "--config", "nosuch=1", status=1).stderr
    run(*alter, status=2)


def test_fixture_sets_group_configs(run, kafka) -> None:
    kafka.configure_group("queue", {"share.auto.offset.reset": "earliest"})
    assert re.search(r"share.auto.offset.reset +earliest", run("groups", "configs", "queue").stdout)
    with pytest.raises(InvalidRequest, match="Unknown group config name: nosuch"):
        kafka.configure_group("queue", {"nosuch": "1"})


def test_compatibility_level_is_shown_and_changed(kafka) -> None:
    def level(*words):
        options = ["--schema-registry", kafka.schema_registry_url]
        result = CliRunner().invoke(main, ["schemas", "compatibility", *words, *options])
        return result.stdout.strip() or result.exit_code

    assert level("a-value", "--set", "full") == level("a-value") == "FULL"
    assert level() == "BACKWARD"
    assert level("--set", "NONE") == level("a-value", "--default") == "NONE"
    assert level("--set", "nosuch") == 1


def test_describe_reports_missing_group(run: Run) -> None:
    assert "there is no group nosuch" in run("groups", "describe", "nosuch", status=1).stderr


@pytest.mark.parametrize(
    ("command", "config", "question"),
    [
        ("topics alter news", "retention.ms=0", "14 records will be deleted from news."),
        ("topics alter news", "retention.bytes=10", "Up to 14 records will be deleted from news."),
        ("topics alter news", "cleanup.policy=compact", "only the newest record of each key"),
        ("brokers alter", "log.retention.ms=0", "14 records will be deleted from news."),
    ],
)
def test_config_that_deletes_records_is_confirmed_first(run, command, config, question):
    def configs():
        return run("topics", "describe", "news").stdout + run("brokers", "configs").stdout

    before, arguments = configs(), [*command.split(), "--config", config]
    assert question in run(*arguments, status=1).stderr
    assert configs() == before
    run(*arguments, "--yes")
    assert configs() != before


def test_default_that_is_shorter_than_the_own_retention_is_confirmed_first(run):
    run("topics", "alter", "news", "--config", "retention.ms=-1")
    run("brokers", "alter", "--config", "log.retention.ms=0")
    assert (
        "14 records" in run("topics", "alter", "news", "--default", "retention.ms", status=1).stderr
    )


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ("retention.ms=6M", "retention.ms=6M is 6 minutes.\n"),
        ("retention.ms=90061001", "is 1 day 1 hour 1 minute 1 second 1 millisecond.\n"),
        ("retention.bytes=1572864", "retention.bytes=1572864 is 1.5 MiB.\n"),
        ("retention.ms=6 minutes", ""),
        ("retention.bytes=6MB", ""),
        ("retention.ms=-1", ""),
    ],
)
def test_unclear_quantity_is_read_back_and_a_harmless_one_needs_no_answer(run, config, words):
    said = run("topics", "alter", "news", "--config", config).stderr
    assert said.endswith(words)
    assert bool(said) is bool(words)


def test_alter_changes_configs_and_partition_count(run: Run) -> None:
    run("topics", "alter", "news", "--config", "retention.ms=7d", "--partitions", "3")
    run("topics", "alter", "news", "--config", "segment.ms=1h", "--default", "retention.ms")
    description = msgspec.json.decode(run("topics", "describe", "news", "--json").stdout)
    assert description["configs"] == {"segment.ms": "3600000"}
    assert len(description["partitions"]) == 3
    assert (
        "INVALID_PARTITIONS" in run("topics", "alter", "news", "--partitions", "1", status=1).stderr
    )
    run("topics", "alter", "news", status=2)


def test_purge_deletes_records_before_offset(run: Run) -> None:
    command = ["topics", "purge", "news", "--partition", "0", "--before", "4"]
    assert "offsets 0 to 3" in run(*command, stdin="n\n", status=1).stdout
    run(*command, "--yes")
    description = msgspec.json.decode(run("topics", "describe", "news", "--json").stdout)
    assert [row["log_start_offset"] for row in description["partitions"]] == [4, 0]
    run("topics", "purge", "news", "--before", "latest", "--yes")
    assert "nothing to delete" in run("topics", "purge", "news", "--before", "latest").stdout


def test_describe_warns_about_partitions_without_committed_offset(run, kafka) -> None:
    kafka.create_topic("parcels", 3)
    kafka.append("parcels", [b"1", b"2"], partition=1)
    options = ["--topic", "parcels", "-p", "0", "--to", "latest", "--yes"]
    run("groups", "reset", "couriers", "--create", *options)
    result = run("groups", "describe", "couriers", "--json")
    assert [row["partition"] for row in json.loads(result.stdout)["partitions"]] == [0]
    assert "omits 2 records in 1 partition without a committed offset" in result.stderr


def test_purge_of_a_compacted_topic_names_the_cause_and_a_remedy(run, kafka) -> None:
    kafka.create_topic("prices", configs={"cleanup.policy": "compact"})
    run("produce", "prices", "-k", "tea", stdin="3")
    command = ["topics", "purge", "prices", "--before", "latest", "--yes"]
    error = run(*command, status=1).stderr
    assert "the topic is compacted" in error
    assert "POLICY_VIOLATION" in error
    run(*error.split("`")[1].split()[1:])
    run(*command)
    assert kafka.records("prices") == []
    assert "retention.ms=-1" in run("topics", "describe", "prices").stdout
