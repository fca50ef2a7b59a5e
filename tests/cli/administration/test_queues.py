"""`tidings queues`, `--queue` and the test broker's `create_queue` make the same queue."""

import json
import subprocess
import sys
import time

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from tidings.client.changes import queues as planners
from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.queues import BACKOFF, LOCK_DURATION, MEMBER_LOCKS, Queue
from tidings.testing import broker

pytestmark = pytest.mark.real

DEFAULTS = Queue("jobs").group_configs | Queue("jobs").topic_configs


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.fixture(params=["command", "broker"])
def create(request, run, kafka):
    """Create a queue; return the error's message, if there is one."""

    def create_queue(name="jobs", **configs):
        if request.param == "command":
            options = (f"--config={name}={value}" for name, value in configs.items())
            result = run("queues", "create", name, *options, stdin="", status=None)
            return result.stderr if result.exit_code else None
        try:
            return kafka.create_queue(name, configs=configs)
        except InvalidRequest as error:
            return str(error)

    return create_queue


def described(run, name="jobs"):
    return json.loads(run("queues", "describe", name, "--json").stdout)


def topics(run):
    return {
        row["topic"]: row["partitions"]
        for row in json.loads(run("topics", "list", "--json").stdout)
    }


def test_new_queue_has_its_parts_and_counts_jobs_before_the_first_worker(create, run, kafka):
    run("brokers", "alter", "--config", "num.partitions=3", "--config", "log.retention.ms=1d")
    assert create() is None
    kafka.append("jobs", ["a", "b"])
    assert topics(run) == {"dlq.jobs": 1, "jobs": 1}
    assert "retention.ms=-1" in run("topics", "describe", "dlq.jobs").stdout
    queue = described(run)
    assert (queue["configs"], queue["waiting"], queue["workers"]) == (DEFAULTS, 2, 0)
    assert queue["oldest_age_seconds"] >= 0
    assert run("queues", "list").stdout.split("\n")[1].split()[:6] == ["jobs", *"02000"]


def test_repeated_creation_never_undoes_a_change(create, run, kafka):
    create(**{BACKOFF: "2s", "retention.ms": "1d"})
    kafka.append("jobs", ["done", "waits"])
    run("groups", "reset", "jobs", "--all-topics", "--to", "1", "--yes")
    run("queues", "alter", "jobs", "--jobs-per-poll", "7", "--partitions", "2")
    run("groups", "alter", "jobs", "--default", LOCK_DURATION)
    run("topics", "alter", "dlq.jobs", "--default", "retention.ms")
    before = described(run)["configs"], run("topics", "describe", "dlq.jobs").stdout
    assert before[0] == {
        **{name: value for name, value in DEFAULTS.items() if name != LOCK_DURATION},
        BACKOFF: "2000",
        MEMBER_LOCKS: "7",
        "retention.ms": "86400000",
    }
    assert create(**{BACKOFF: "9s"}) is None
    assert (described(run)["configs"], run("topics", "describe", "dlq.jobs").stdout) == before
    assert (kafka.committed("jobs", "jobs"), topics(run)["jobs"]) == ({0: 1, 1: 0}, 2)


def test_repeated_command_says_which_options_it_did_not_apply(run):
    run("queues", "create", "jobs")
    said = run("queues", "create", "jobs", "--jobs-per-poll", "2", "--partitions", "2").stderr
    assert f"keeps {MEMBER_LOCKS}=1" in said
    assert "has 1 partition, not 2" in said


def test_default_is_that_of_a_queue_and_not_kafkas(run):
    run(
        "queues", "create", "jobs", "--config", f"{LOCK_DURATION}=1m", "--config", "retention.ms=9d"
    )
    run("queues", "alter", "jobs", "--default", LOCK_DURATION, "--default", "retention.ms")
    assert described(run)["configs"] == DEFAULTS


def test_repeated_creation_restores_a_deleted_letter_topic(create, run):
    create()
    run("topics", "delete", "dlq.jobs", "--yes")
    assert create() is None
    assert (
        "errors.deadletterqueue.group.enable=true" in run("topics", "describe", "dlq.jobs").stdout
    )


@pytest.mark.parametrize("step", ["change_configs", "commit_all"])
def test_interrupted_creation_is_completed_by_its_repetition(run, kafka, monkeypatch, step):
    async def fail(*_, **__):
        raise Unavailable("cut off")

    with monkeypatch.context() as patch:
        patch.setattr(planners, step, fail)
        run("queues", "create", "jobs", status=1)
    run("queues", "create", "jobs")
    assert (described(run)["configs"], kafka.committed("jobs", "jobs")) == (DEFAULTS, {0: 0})


def test_topic_with_records_is_adopted_only_with_consent(create, run, kafka):
    kafka.create_topic("jobs", 2, configs={"retention.share.groups": "audit"})
    kafka.append("jobs", ["old"] * 3)
    assert "as jobs" in create()
    assert topics(run) == {"jobs": 2}
    assert "will run 3 records" in run("queues", "create", "jobs", stdin="yes\n").stderr
    queue = described(run)
    assert (queue["waiting"], queue["configs"]["retention.share.groups"]) == (3, "audit,jobs")


def test_empty_topics_and_a_configured_group_are_adopted_without_a_question(create, run, kafka):
    kafka.create_topic("jobs")
    kafka.create_topic("dlq.jobs")
    kafka.configure_group("jobs", {BACKOFF: "3s"})
    assert create() is None
    assert described(run)["configs"] == DEFAULTS | {BACKOFF: "3000"}
    assert "group.enable=true" in run("topics", "describe", "dlq.jobs").stdout


@pytest.mark.parametrize(
    ("name", "configs", "cause"),
    [
        ("readers", {}, "readers exists"),
        ("a b", {}, "characters other than"),
        ("x" * 247, {}, "at most 249"),
        ("shop_orders", {}, "differ only in"),
        ("jobs", {"nosuch": "1"}, "Unknown group config"),
        ("jobs", {"retention.ms": "soon"}, "retention.ms"),
    ],
)
def test_refused_creation_leaves_nothing_behind(create, run, kafka, name, configs, cause):
    kafka.create_topic("shop.orders")
    run("groups", "reset", "readers", "--create", "--topic=shop.orders", "--to=0", "--yes")
    assert cause in create(name, **configs)
    assert topics(run) == {"shop.orders": 1}
    assert not any(
        row["is_set"] for row in json.loads(run("groups", "configs", name, "--json").stdout)
    )


def test_describe_names_the_running_job_and_delete_counts_what_it_would_lose(run, kafka):
    kafka.create_queue("jobs", configs={BACKOFF: "1h"})
    kafka.append("jobs", ["rejected", "released", "running", "waiting"])
    settings = {
        "bootstrap.servers": kafka.bootstrap_servers,
        "group.id": "jobs",
        "client.id": "ann",
    }
    with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as worker:
        worker.subscribe(["jobs"])
        for verdict in (AcknowledgeType.REJECT, AcknowledgeType.RELEASE, None):
            while not (jobs := worker.poll(1)):
                pass
            if verdict:
                worker.acknowledge(jobs[0], verdict)
        while not kafka.records("dlq.jobs"):
            time.sleep(0.01)
        lines = [line.split() for line in run("queues", "describe", "jobs").stdout.splitlines()]
        assert lines[1][:6] == ["jobs", *"11111"]
        assert lines[4][:4] == ["0", "2", "ann@127.0.0.1", "1"]
        assert "is active" in run("queues", "delete", "jobs", "--yes", status=1).stderr
    question = run("queues", "delete", "jobs", stdin="no\n", status=1).stderr
    assert "3 unfinished jobs and 1 dead letter will be deleted" in question
    run("queues", "delete", "jobs", stdin="yes\n")
    assert topics(run) == {}
    assert "no group jobs" in run("groups", "describe", "jobs", status=1).stderr
    run("queues", "delete", "jobs", "--if-exists")


def test_command_does_not_adopt_the_group_of_running_workers(run, kafka):
    kafka.create_topic("jobs")
    with ShareConsumer(
        {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "jobs"}
    ) as worker:
        worker.subscribe(["jobs"])
        while "Stable" not in run("groups", "list").stdout:
            worker.poll(0.1)
        assert "is active" in run("queues", "create", "jobs", "--yes", status=1).stderr
    assert topics(run) == {"jobs": 1}


def test_commands_leave_an_ordinary_topic_and_a_shared_letter_topic_alone(run, kafka):
    kafka.create_topic("news")
    for words in (["describe"], ["delete", "--yes"], ["alter", "--jobs-per-poll=2"]):
        assert "ordinary topic" in run("queues", *words, "news", status=1).stderr
    kafka.create_queue("jobs")
    run("queues", "create", "mail", "--config", "errors.deadletterqueue.topic.name=dlq.jobs")
    run("queues", "delete", "mail", "--yes")
    assert topics(run).keys() == {"news", "jobs", "dlq.jobs"}


def test_releasing_the_jobs_to_retention_is_confirmed_first(run, kafka):
    kafka.create_queue("jobs", configs={"retention.ms": "0"})
    kafka.append("jobs", ["a", "b"])
    result = run("topics", "alter", "jobs", "--default", "retention.share.groups", status=1)
    assert "2 records will be deleted from jobs." in result.stderr


def test_group_with_only_configs_is_described(run, kafka):
    kafka.configure_group("workers", {BACKOFF: "10s"})
    assert f"{BACKOFF}=10000" in run("groups", "describe", "workers").stdout
    assert json.loads(run("groups", "describe", "workers", "--json").stdout)["partitions"] == []


def test_topics_of_the_test_broker_take_units(run, kafka):
    kafka.create_topic("news", configs={"retention.ms": "1h", "retention.bytes": "1KiB"})
    configs = json.loads(run("topics", "describe", "news", "--json").stdout)["configs"]
    assert configs == {"retention.bytes": "1024", "retention.ms": "3600000"}


@pytest.mark.extended
def test_option_creates_a_queue_and_refuses_to_adopt_records(tmp_path):
    tidings = [sys.executable, "-m", "tidings"]

    def run(*options):
        describe = 'exec "$@" queues describe jobs --json -b "$KAFKA_BOOTSTRAP_SERVERS"'
        command = [*tidings, "run", *options, "--", "sh", "-c", describe, "sh", *tidings]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    result = run(
        "--queue=jobs", f"--configure-group=jobs:{BACKOFF}=1s", "--topic-defaults=segment.ms=1h"
    )
    assert json.loads(result.stdout)["configs"] == DEFAULTS | {BACKOFF: "1000"}
    with broker(data=tmp_path / "data") as kafka:
        kafka.create_topic("old")
        kafka.append("old", ["a record"])
    assert json.loads(run("--queue=jobs", f"--data={tmp_path}/data").stdout)["configs"] == DEFAULTS
    result = run("--queue=old", f"--data={tmp_path}/data")
    assert (result.returncode, "would run as jobs" in result.stderr) == (1, True)
