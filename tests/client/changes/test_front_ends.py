"""One table of situations, run through the commands, the console and the image's tools."""

import json
from typing import NamedTuple

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.support.servers.consoles import running_console
from tidings.cli import main
from tidings.cli.administration import plans
from tidings.client.changes import contents
from tidings.client.cluster import Cluster
from tidings.clock import SystemClock
from tidings.embedded import NewRecord
from tidings.image.tools import load_tool
from tidings.inputs.deleting_configs import KEEPING_ALL
from tidings.testing import broker
from tidings.testing.security import Security

pytestmark = pytest.mark.real

YEAR_MS = 365 * 86_400_000


class Result(NamedTuple):
    is_done: bool
    said: str


class Commands:
    """`meanwhile` runs between the question and its answer. Without it, the answer is no."""

    def __init__(self, kafka, monkeypatch):
        self._address, self._monkeypatch = kafka.bootstrap_servers, monkeypatch

    def run(self, line, meanwhile):
        if meanwhile:
            self._monkeypatch.setattr(plans, "confirm", lambda _: meanwhile())
        result = CliRunner().invoke(main, [*line.split(), "-b", self._address], input="")
        assert result.exit_code in (0, 1), result.output
        assert isinstance(result.exception, SystemExit | None), result.exception
        return Result(result.exit_code == 0, result.output)

    def reset(self, to, value, topic, meanwhile):
        target = {"start": "earliest", "end": "latest", "by": f"{value or 0:+}"}.get(to, value)
        topics = f"--topic {topic}" if topic else "--all-topics"
        return self.run(f"groups reset g {topics} --to {target}", meanwhile)

    def purge(self, meanwhile):
        return self.run("topics purge news --before latest", meanwhile)

    def delete(self, meanwhile):
        return self.run("topics delete news", meanwhile)

    def alter(self, configs, meanwhile, *, owner="topics alter news"):
        options = (
            f"--default {n}" if v is None else f"--config {n}={v}" for n, v in configs.items()
        )
        return self.run(f"{owner} {' '.join(options)}", meanwhile)

    def alter_brokers(self, configs, meanwhile):
        return self.alter(configs, meanwhile, owner="brokers alter")


class WebConsole:
    def __init__(self, console):
        self._console = console

    def run(self, method, path, body, meanwhile, **query):
        status, answer = self._console.request(f"/api/{path}", query, method=method, body=body)
        said = answer.decode()
        if status == 202 and meanwhile:
            meanwhile()
            body = {**body, "confirmed": json.loads(answer)["question"]["terms"]}
            status, answer = self._console.request(f"/api/{path}", query, method=method, body=body)
        assert status < 500, answer
        return Result(status == 200, said + answer.decode())

    def reset(self, to, value, topic, meanwhile):
        body = {"to": to, "value": value, "topic": topic}
        return self.run("POST", "group", body, meanwhile, id="g")

    def purge(self, meanwhile):
        return self.run("DELETE", "topics/news/records", {}, meanwhile)

    def delete(self, meanwhile):
        return self.run("DELETE", "topics/news", {}, meanwhile)

    def alter(self, configs, meanwhile):
        return self.run("PATCH", "topics/news", {"configs": configs}, meanwhile)

    def alter_brokers(self, configs, meanwhile):
        return self.run("PATCH", "brokers/configs", {"configs": configs}, meanwhile)


class KafkaTools:
    """They never ask."""

    def __init__(self, kafka):
        self._address = kafka.bootstrap_servers

    def run(self, line):
        name, *words = line.split()
        result = CliRunner().invoke(load_tool(name), [*words, "-b", self._address])
        return Result(result.exit_code == 0 and "Error" not in result.output, result.output)

    def reset(self, to, value, topic, _meanwhile):
        target = {
            "start": "--to-earliest",
            "end": "--to-latest",
            "by": f"--shift-by {value}",
            "offset": f"--to-offset {value}",
            "time": "--to-datetime 2100-01-01T00:00:00.000",
        }[to]
        topics = f"--topic {topic}" if topic else "--all-topics"
        return self.run(
            f"kafka-consumer-groups --reset-offsets --group g {topics} {target} --execute"
        )

    def delete(self, _meanwhile):
        return self.run("kafka-topics --delete --topic news")

    def alter(self, configs, _meanwhile):
        options = (
            f"--delete-config {n}" if v is None else f"--add-config {n}={v}"
            for n, v in configs.items()
        )
        return self.run(f"kafka-configs --alter --topic news {' '.join(options)}")


@pytest.fixture(scope="module")
def running():
    with broker() as kafka, running_console("-b", kafka.bootstrap_servers) as console:
        yield kafka, console


@pytest.fixture
def kafka(running):
    # A reset would move the broker to another port, away from the console.
    yield running[0]
    KafkaTools(running[0]).run("kafka-topics --delete --topic news")
    KafkaTools(running[0]).run("kafka-consumer-groups --delete --group g")


@pytest.fixture
def front_end(request, running, kafka, monkeypatch):
    match request.param:
        case "commands":
            return Commands(kafka, monkeypatch)
        case "console":
            return WebConsole(running[1])
        case _:
            return KafkaTools(kafka)


OURS = pytest.mark.parametrize("front_end", ["commands", "console"], indirect=True)
ALL = pytest.mark.parametrize("front_end", ["commands", "console", "tools"], indirect=True)


def agree():
    pass


def consumer(kafka):
    return Consumer({"bootstrap.servers": kafka.bootstrap_servers, "group.id": "g"})


def commit(kafka, offset):
    with consumer(kafka) as client:
        client.commit(offsets=[TopicPartition("news", 0, offset)], asynchronous=False)


@pytest.fixture
def news(kafka):
    """A topic with 10 and 4 records, and a group that has committed only in the first partition."""
    kafka.create_topic("news", 2)
    kafka.append("news", [b"x"] * 10, partition=0)
    kafka.append("news", [b"x"] * 4, partition=1)
    commit(kafka, 5)


# Resets -----------------------------------------------------------------------------------------

REFUSED = {0: 5}

RESETS = [
    # The target, the topic, our offsets and words, and the offsets with Kafka's tool.
    ("by", 3, "news", {0: 8}, "no committed offset to move in 1 partition", REFUSED),
    ("by", 3, None, {0: 8}, "The group will skip 3 records.", {0: 8}),
    ("by", -9, None, {0: 0}, "The group will read 5 records again.", {0: 0}),
    ("end", None, "news", {0: 10, 1: 4}, "skip 4 records and read 0", {0: 10, 1: 4}),
    ("end", None, None, {0: 10, 1: 4}, "2 partitions will be reset.", {0: 10}),
    ("start", None, "news", {0: 0, 1: 0}, "skip 0 records and read 4", {0: 0, 1: 0}),
    ("offset", 3, "news", {0: 3, 1: 3}, "read 2 records again", {0: 3, 1: 3}),
    ("offset", 7, "news", REFUSED, "partition 1 of news ends at 4", {0: 7, 1: 4}),
    ("time", 4102444800000, "news", {0: 10, 1: 4}, "skip 5 records", {0: 10, 1: 4}),
    ("end", None, "gone", REFUSED, "does not exist", REFUSED),
]


@ALL
@pytest.mark.usefixtures("news")
@pytest.mark.parametrize("situation", RESETS, ids=lambda row: "-".join(map(str, row[:3])))
def test_reset_has_one_result_apart_from_kafkas_own_rules(front_end, kafka, situation):
    *request, offsets, words, kafkas_offsets = situation
    is_kafkas = isinstance(front_end, KafkaTools)
    result = front_end.reset(*request, agree)
    expected = kafkas_offsets if is_kafkas else offsets
    assert (kafka.committed("g", "news"), result.is_done) == (expected, expected != REFUSED)
    assert is_kafkas or words in result.said


@ALL
@pytest.mark.usefixtures("news")
def test_reset_of_an_active_group_is_refused(front_end, kafka):
    with consumer(kafka) as member:
        member.subscribe(["news"])
        while not member.assignment():
            member.poll(0.05)
            member.pause(member.assignment())
        result = front_end.reset("start", None, "news", agree)
        assert (result.is_done, "active" in result.said) == (False, True)
        assert kafka.committed("g", "news")[0] >= 5


@OURS
@pytest.mark.usefixtures("news")
def test_reset_is_refused_if_the_group_has_moved_since_the_question(front_end, kafka):
    result = front_end.reset("end", None, "news", lambda: commit(kafka, 6))
    assert "Nothing was changed" in result.said
    assert (result.is_done, kafka.committed("g", "news")) == (False, {0: 6})


@OURS
@pytest.mark.usefixtures("news")
def test_reset_does_not_skip_records_that_arrive_after_the_question(front_end, kafka):
    front_end.reset("end", None, "news", lambda: kafka.append("news", [b"later"], partition=0))
    assert kafka.committed("g", "news") == {0: 10, 1: 4}


# Purges and deletions ---------------------------------------------------------------------------


@OURS
@pytest.mark.usefixtures("news")
def test_purge_keeps_records_that_arrive_after_the_question(front_end, kafka):
    result = front_end.purge(lambda: kafka.append("news", [b"later"], partition=0))
    assert "14 records will be deleted" in result.said
    assert [record.value for record in kafka.records("news")] == [b"later"]


@OURS
@pytest.mark.usefixtures("news")
@pytest.mark.parametrize("change", ["purge", "delete", "alter"])
def test_topic_that_was_created_again_after_the_question_is_spared(front_end, kafka, change):
    def recreate():
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        admin.delete_topics(["news"])["news"].result(60)
        kafka.create_topic("news", 2)
        for partition in (0, 1):
            kafka.append("news", [b"new"] * 20, partition=partition)

    arguments = [{"retention.ms": "0"}] if change == "alter" else []
    result = getattr(front_end, change)(*arguments, recreate)
    assert (result.is_done, "Nothing was changed" in result.said) == (False, True)
    assert len(kafka.records("news")) == 40


@ALL
@pytest.mark.usefixtures("news")
def test_confirmed_deletion_deletes_the_topic(front_end, kafka):
    assert front_end.delete(agree).is_done
    assert not front_end.delete(agree).is_done
    assert kafka.records("news") == []


# Configs ----------------------------------------------------------------------------------------

COMPACTED = {"cleanup.policy": "compact"}
HISTORY = COMPACTED | {"min.compaction.lag.ms": str(YEAR_MS)}
TABLE = {"table.enable": "true", "retention.ms": "-1"}

CONTENTS = {
    "nothing": [],
    "keyless": [(None, b"1")] * 3,
    "unique": [(b"a", b"1"), (b"b", b"1")],
    "replaced": [(b"a", b"1"), (b"a", b"2"), (b"a", b"3")],
    "tombstone": [(b"a", None)],
}
SOONER = "Compaction will run sooner"

ALTERATIONS = [
    # The topic's configs, its records from two days ago, the change, and the question if any.
    ({}, "keyless", {"retention.ms": "1d"}, "3 records will be deleted from news."),
    ({}, "keyless", {"retention.ms": "3d"}, None),
    ({}, "keyless", {"retention.bytes": "1B"}, "Up to 3 records will be deleted"),
    (COMPACTED, "unique", {"retention.ms": "1d"}, None),
    (COMPACTED | {"retention.ms": "1"}, "unique", {"cleanup.policy": None}, "2 records will be"),
    ({}, "keyless", COMPACTED, "delete all records without a key. That deletes 3 of 3 records."),
    ({}, "unique", COMPACTED, "Compaction will keep only the newest record of each key"),
    ({}, "nothing", COMPACTED, None),
    (HISTORY, "replaced", {"min.compaction.lag.ms": "0s"}, "That deletes 2 of 3 records."),
    (HISTORY, "replaced", {"min.compaction.lag.ms": None}, SOONER),
    (HISTORY, "replaced", {"min.compaction.lag.ms": "3d"}, None),
    (HISTORY, "replaced", {"segment.ms": "1s"}, None),
    (HISTORY, "unique", {"min.compaction.lag.ms": "0s"}, None),
    (HISTORY, "nothing", {"min.compaction.lag.ms": "0s"}, None),
    ({"min.compaction.lag.ms": "9999"}, "replaced", {"min.compaction.lag.ms": "0s"}, None),
    (COMPACTED, "replaced", {"max.compaction.lag.ms": "1h"}, SOONER),
    (COMPACTED, "replaced", {"min.cleanable.dirty.ratio": "0.1"}, SOONER),
    (COMPACTED, "replaced", {"min.cleanable.dirty.ratio": "0.9"}, None),
    (COMPACTED, "replaced", {"segment.bytes": "1MiB"}, SOONER),
    (COMPACTED, "replaced", {"segment.ms": "1h"}, SOONER),
    ({}, "replaced", {"segment.ms": "1h"}, None),
    (COMPACTED, "tombstone", {"delete.retention.ms": "1s"}, "The tombstones in news"),
    (COMPACTED, "replaced", {"delete.retention.ms": "1s"}, None),
    (
        TABLE,
        "keyless",
        {"table.retention": "1d"},
        "older than 1 day will be deleted from the table",
    ),
    (TABLE, "keyless", {"table.retention": "3d"}, None),
    (TABLE | {"table.retention": "1d"}, "keyless", {"table.retention": None}, None),
    ({}, "keyless", {"table.retention": "1d"}, None),
    ({"table.retention": "1d"}, "keyless", {"table.enable": "true"}, "from the table of news"),
]


def fill(kafka, configs, name):
    kafka.create_topic("news", configs=configs)
    time_ms = SystemClock().now_ms() - 2 * 86_400_000
    if records := [NewRecord(value, key, timestamp_ms=time_ms) for key, value in CONTENTS[name]]:
        kafka.append("news", records)


def described(kafka):
    return (
        CliRunner()
        .invoke(main, ["topics", "describe", "news", "-b", kafka.bootstrap_servers])
        .stdout
    )


@OURS
@pytest.mark.parametrize("situation", ALTERATIONS, ids=lambda row: f"{row[1]}-{row[2]}")
def test_config_is_confirmed_only_if_the_topic_can_lose_something(front_end, kafka, situation):
    configs, records, change, question = situation
    fill(kafka, configs, records)
    before, result = described(kafka), front_end.alter(change, None)
    assert (question or "") in result.said
    assert result.is_done is (described(kafka) != before) is (question is None)
    if question:
        assert front_end.alter(change, agree).is_done
        assert described(kafka) != before


def test_every_deleting_config_has_a_situation_with_a_question():
    assert {name for _, _, change, asks in ALTERATIONS if asks for name in change} >= {*KEEPING_ALL}


@OURS
def test_default_of_the_brokers_is_confirmed_for_the_topics_that_inherit_it(front_end, kafka):
    lag = "log.cleaner.min.compaction.lag.ms"
    assert front_end.alter_brokers({lag: "30d"}, None).is_done
    fill(kafka, COMPACTED, "replaced")
    for value in ("0s", None):
        result = front_end.alter_brokers({lag: value}, None)
        assert (result.is_done, "That deletes 2 of 3 records." in result.said) == (False, True)
    assert front_end.alter({"min.compaction.lag.ms": "30d"}, None).is_done
    assert front_end.alter_brokers({lag: None}, None).is_done


@pytest.mark.parametrize("limit", ["OFFSETS_MAX", "BYTES_MAX"])
def test_topic_that_is_too_large_to_read_is_assumed_to_lose_records(kafka, monkeypatch, limit):
    monkeypatch.setattr(contents, limit, 1)
    fill(kafka, HISTORY, "unique")
    result = Commands(kafka, monkeypatch).alter({"min.compaction.lag.ms": "0"}, None)
    assert (result.is_done, SOONER in result.said) == (False, True)


def test_table_may_have_old_rows_if_the_topic_has_lost_records(kafka, monkeypatch):
    commands = Commands(kafka, monkeypatch)
    fill(kafka, TABLE, "keyless")
    commands.purge(agree)
    monkeypatch.undo()
    assert not commands.alter({"table.retention": "3d"}, None).is_done


def test_kafkas_tool_neither_asks_nor_converts_units(kafka):
    fill(kafka, HISTORY, "replaced")
    assert not KafkaTools(kafka).alter({"min.compaction.lag.ms": "0s"}, None).is_done
    assert KafkaTools(kafka).alter({"min.compaction.lag.ms": "0"}, None).is_done


@pytest.mark.usefixtures("news")
@pytest.mark.parametrize(
    "change", ["--partitions 3 --config nosuch=1", "--partitions 1 --config segment.ms=5"]
)
def test_invalid_half_of_an_alteration_changes_nothing(kafka, monkeypatch, change):
    before = described(kafka)
    assert not Commands(kafka, monkeypatch).run(f"topics alter news {change}", None).is_done
    assert described(kafka) == before


@pytest.mark.usefixtures("news")
@pytest.mark.parametrize(
    "line",
    [
        "groups reset g --topic news --to latest --yes",
        "topics alter news --config retention.ms=3d",
    ],
)
def test_partition_without_a_leader_is_not_left_out_silently(kafka, monkeypatch, line):
    metadata = Cluster.metadata

    async def without_leader(*arguments, **options):
        response = await metadata(*arguments, **options)
        for topic in response.topics:
            object.__setattr__(topic.partitions[1], "leader_id", -1)
        return response

    before = described(kafka)
    with monkeypatch.context() as patch:
        patch.setattr(Cluster, "metadata", without_leader)
        result = Commands(kafka, patch).run(line, None)
    assert (result.is_done, "leader" in result.said) == (False, True)
    assert (kafka.committed("g", "news"), described(kafka)) == ({0: 5}, before)


@pytest.mark.parametrize("rights", ["", "describe"])
def test_default_of_the_brokers_is_confirmed_if_the_user_cannot_see_a_topic(rights):
    users = {"admin": "a", "ops": "a"}
    with broker(
        security=Security(protocol="SASL_PLAINTEXT", users=users, super_users=["admin"])
    ) as kafka:

        def run(user, line):
            words = [*line.split(), "--user", user, "-b", kafka.bootstrap_servers]
            return CliRunner().invoke(main, words, input="", env={"TIDINGS_PASSWORD": "a"})

        fill(kafka, {}, "keyless")
        run("admin", "acls add --principal ops --allow alter-configs,describe --cluster")
        if rights:
            run("admin", f"acls add --principal ops --allow {rights} --topic *")
        result = run("ops", "brokers alter --config log.retention.ms=1d")
        assert (result.exit_code, "cannot see may lose records" in result.output) == (1, True)
