"""`tidings produce` refuses records that the topic's retention would delete at once."""

import asyncio
import json
import re
from functools import partial

import pytest
from click.testing import CliRunner

from tests.support.servers import brokers
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing
from tidings.cli import main
from tidings.client.cluster import join
from tidings.client.configs import ALL_BROKERS, ConfigResourceType, change_configs
from tidings.client.loading import guard, outgoing
from tidings.clock import SystemClock
from tidings.inputs.addresses import read_addresses

pytestmark = pytest.mark.real

DAY_MS = 86_400_000


@pytest.fixture
def kafka(module_broker):
    async def set_default_retention():
        async with join(*read_addresses(module_broker.bootstrap_servers)) as cluster:
            default = {"log.retention.ms": str(7 * DAY_MS)}
            await change_configs(cluster, ConfigResourceType.BROKER, ALL_BROKERS, default)

    module_broker.reset()
    asyncio.run(set_default_retention())
    return module_broker


@pytest.fixture
def as_file(tmp_path):
    def write(text):
        (tmp_path / "dump").write_text(text)
        return "--file", str(tmp_path / "dump")

    return write


def dump(*ages_days, has_offsets=True):
    now_ms = SystemClock().now_ms()
    records = (
        {"key": "k", "value": str(number), "timestamp": now_ms - age * DAY_MS}
        | ({"partition": 0, "offset": number} if has_offsets else {})
        for number, age in enumerate(ages_days)
    )
    return "".join(json.dumps(record) + "\n" for record in records)


def stored(kafka):
    return [int(record.value) for record in kafka.records("orders")]


def run_at(address, *words, stdin=None, status=0):
    result = CliRunner().invoke(main, [*words, "--broker", address], input=stdin)
    assert result.exit_code == status, result.output
    return result


def advised_command(error):
    return error.split("`")[1].split()[1:]


def test_file_is_refused_whole_until_the_topic_keeps_it(run, kafka, as_file, monkeypatch):
    monkeypatch.setattr(outgoing, "CHUNK_RECORDS", 1)
    command = ["produce", "orders", "--json", *as_file(dump(1, 6, 30, 1))]
    error = run(*command, status=1).stderr
    assert re.search("Nothing was sent: line 3 .* retention.ms of orders is 604800000", error)
    assert stored(kafka) == []
    run(*advised_command(error))
    run(*command)
    assert stored(kafka) == [0, 1, 2, 3]


@pytest.mark.parametrize("has_offsets", [True, False])
@pytest.mark.parametrize("remedy", ["--ignore-retention", "--resend"])
def test_pipe_stops_at_the_first_expired_record_and_resumes(run, kafka, has_offsets, remedy):
    lines = dump(1, 6, 8, 1, has_offsets=has_offsets)
    error = run("produce", "orders", "--json", "--skip-refused", stdin=lines, status=1).stderr
    assert remedy in error
    assert stored(kafka) == [0, 1]
    resume = re.search(r"--resume-at \S+(?=\.\n)", error)[0].split()
    assert "line 3" in run("produce", "orders", "--json", *resume, stdin=lines, status=1).stderr
    run("produce", "orders", "--json", *resume, remedy, stdin=lines)
    assert stored(kafka) == [0, 1, 2, 3]


@pytest.mark.parametrize("position", ["3", "0:0-1"])
@pytest.mark.parametrize("is_file", [True, False])
def test_expired_records_before_the_resume_position_do_not_count(
    run, kafka, as_file, position, is_file
):
    lines = dump(30, 30, 1)
    source = as_file(lines) if is_file else ()
    run("produce", "orders", "--json", "--resume-at", position, *source, stdin=lines)
    assert stored(kafka) == [2]


@pytest.mark.parametrize(
    ("configs", "age_days", "status"),
    [
        ({"cleanup.policy": "compact"}, 30, 0),
        ({"cleanup.policy": "compact,delete"}, 30, 1),
        ({"message.timestamp.type": "LogAppendTime"}, 30, 0),
        ({"retention.ms": "-1"}, 30, 0),
        ({"retention.ms": str(31 * DAY_MS)}, 30, 0),
        ({"retention.ms": str(DAY_MS)}, 2, 1),
    ],
)
def test_configs_of_the_topic_decide(run, kafka, configs, age_days, status):
    kafka.create_topic("orders", configs=configs)
    run("produce", "orders", "--json", stdin=dump(age_days), status=status)
    assert len(stored(kafka)) == 1 - status


def test_records_without_timestamps_pass_any_retention(run, kafka):
    kafka.create_topic("orders", configs={"retention.ms": "0"})
    lines = '{"value": "1"}\n{"value": "2", "timestamp": -1}'
    assert run("produce", "orders", "--json", stdin=lines).stderr == "2 records acknowledged\n"


def test_timestamp_in_seconds_is_named_as_the_cause(run):
    line = '{"value": 1, "timestamp": 1790000000}'
    assert "a time in seconds" in run("produce", "orders", "--json", stdin=line, status=1).stderr


@pytest.mark.extended
def test_default_of_kafka_is_assumed_without_access_to_the_configs(tmp_path, monkeypatch):
    (users := tmp_path / "users").write_text("writer:secret\n")
    monkeypatch.setenv("TIDINGS_PASSWORD", "secret")
    secure = f"127.0.0.1:{free_port()}"
    options = ["--listen", f"SASL_PLAINTEXT://{secure}", "--users-file", str(users)]
    with brokers.tidings(*options, "--super-users", "User:ANONYMOUS", "--topic", "orders") as own:
        rights = ["--principal", "writer", "--allow", "write", "--topic", "orders"]
        run_at(own.address, "acls", "add", *rights)
        command = [secure, "produce", "orders", "--json", "--user", "writer"]
        error = run_at(*command, stdin=dump(6, 8), status=1).stderr
        assert "may not describe the configs of orders" in error
        run_at(*command, "--ignore-retention", stdin=dump(8))
        assert run_at(own.address, "consume", "orders").stdout == "0\n0\n"


@pytest.mark.parametrize(("is_file", "status"), [(True, 0), (False, 1)])
def test_time_passes_only_for_a_pipe(run, as_file, monkeypatch, is_file, status):
    times_ms = iter(range(SystemClock().now_ms(), 2**63, 2 * DAY_MS))

    class FastClock:
        def now_ms(self):
            return next(times_ms)

    monkeypatch.setattr(guard, "SystemClock", FastClock)
    source = as_file(dump(6)) if is_file else ()
    run("produce", "orders", "--json", *source, stdin=dump(6), status=status)


@pytest.mark.parametrize(
    ("options", "status"),
    [
        ("", 1),
        ("--format csv", 1),
        ("--constant-key a", 1),
        ("--key-separator , --partition 1", 1),
        ("--key-separator ,", 0),
        ("--format whole", 0),
        ("--compression zstd", 0),
        ("--ignore-retention", 0),
    ],
)
def test_file_that_overfills_a_partition_is_refused(run, kafka, as_file, options, status):
    kafka.create_topic("orders", partitions=4, configs={"retention.bytes": "10000"})
    source = as_file("id,note\n" + "".join(f"{number},{'x' * 100}\n" for number in range(200)))
    command = ["produce", "orders", *source, *options.split()]
    error = run(*command, status=status).stderr
    if status:
        assert re.search("Nothing was sent: .* retention.bytes of orders is 10000", error)
        run(*advised_command(error))
        run(*command)
    assert kafka.records("orders")


@pytest.mark.extended
def test_apache_kafka_gives_the_same_refusals_and_remedies():
    settings = [f"log.retention.ms={7 * DAY_MS}"]
    with skip_if_missing(), brokers.kafka(settings=settings, is_measured=False) as real:
        run = partial(run_at, real.address)
        error = run("produce", "orders", "--json", stdin=dump(30), status=1).stderr
        assert "retention.ms of orders is 604800000" in error
        run(*advised_command(error))
        run("topics", "create", "kept", "--config", "retention.ms=-1")
        run("produce", "kept", "--json", stdin=dump(30))

        run("topics", "create", "prices", "--config", "cleanup.policy=compact")
        run("produce", "prices", "--json", stdin=dump(30))
        error = run("topics", "purge", "prices", "--before", "latest", "--yes", status=1).stderr
        assert "the topic is compacted" in error
        run(*advised_command(error))
