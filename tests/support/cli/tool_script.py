"""Command lines for Kafka's tools and for the image's stand-ins, to be run in order.

`python -m tests.programs.comparisons.tools` runs them with Kafka's tools on Kafka, and records the
results in `RECORDED`. The tests run the stand-ins on Tidings, and expect the same.
"""

import contextlib
import re
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from confluent_kafka import Consumer, Producer

RECORDED = Path(__file__).with_name("kafka_tool_results.json")

TIMEOUT_S = 120

Run = Callable[[str, Sequence[str], str], tuple[int, str]]
"""Runs a tool with arguments and input, and returns its exit status and standard output."""

FILES = {
    "committed.properties": "isolation.level = read_committed\nacks=all\nlinger.ms=5\n",
    "audit.properties": "group.id=audit\nauto.offset.reset=earliest\n",
    "latest.properties": "auto.offset.reset=latest\n",
    "format.properties": "print.key=true\nkey.separator=\\t=\\t\nnull.literal=-\n",
    "reader.properties": "parse.key=true\nkey.separator=|\n",
    "topic.properties": "cleanup.policy=compact,delete\nsegment.ms=700000\n",
    "plan.csv": "orders,0,1\norders,1,99\n",
    "plans.csv": "audit,lines,0,2\nshop,orders,0,2\n",
}

ALL = "--property print.key=true --property print.headers=true"
STRING, INTEGER = (
    f"org.apache.kafka.common.serialization.{name}Deserializer" for name in ("String", "Integer")
)
RESET = "consumer-groups --reset-offsets --group shop"
ANN = "--allow-principal User:ann"

TOPICS = """
topics --create --topic orders --partitions 2 --config "retention.ms = -1"
topics --create --topic orders
topics --create --topic orders --if-not-exists
topics --create --topic a --topic b
topics --create --topic lines --replication 1
topics -create -topic lines -replication-factor 1
topics --create --topic=keyed --config segment.ms=600000 --config segment.ms=800000
topics --create --topic stamped --config message.timestamp.type=LogAppendTime
topics --list --exclude-internal
topics --list --topic 'l.*,k.*'
topics --describe --topic orders
topics --describe --topic keyed --topics-with-overrides
topics --describe --under-replicated-partitions --unavailable-partitions
topics --describe --topic missing
topics --alter --topic missing --partitions 3 --if-exists
topics --alter --topic orders --partitions 1
topics --delete --topic missing
configs --alter --topic keyed --add-config-file topic.properties
configs --describe --topic keyed
configs --alter --topic keyed --delete-config cleanup.policy --delete-config segment.ms
configs --describe --topic keyed
configs --alter --user-defaults --add-config producer_byte_rate=90000000
configs --describe --user-defaults
configs --alter --user ann --add-config SCRAM-SHA-256=[iterations=100,password=a]
configs --alter --user ann --add-config SCRAM-SHA-256=[iterations=8192,password=a]
"""

RECORDS = rf"""
console-producer --topic lines <<< one\n\n  \ntwo\r\nthree\rfour
console-consumer --topic lines --from-beginning --max-messages 6
console-consumer --topic lines --partition 0 --offset 3 --max-messages 1 --property print.offset=true
console-consumer --topic lines --partition 0 --offset 99 --max-messages 1 --consumer-property auto.offset.reset=earliest
console-consumer --include 'li.*' --from-beginning --max-messages 1 --property print.epoch=true
console-consumer --include li --from-beginning --timeout-ms 500
console-consumer --topic lines --timeout-ms 500
console-consumer --topic lines --from-beginning --max-messages 1 --value-deserializer {INTEGER}
console-consumer --topic lines --from-beginning --max-messages 6 --value-deserializer {INTEGER} --skip-message-on-error
console-consumer --topic lines --from-beginning --max-messages 1 --value-deserializer {STRING}
console-consumer --topic lines --consumer.config audit.properties --max-messages 1
console-consumer --topic lines --consumer.config audit.properties --max-messages 3 --consumer-property enable.auto.commit=false
console-consumer --topic lines --consumer.config audit.properties --max-messages 3
console-consumer --topic lines --group audit --from-beginning --max-messages 1
console-consumer --topic lines --consumer.config audit.properties --group other
console-consumer --topic lines --consumer.config audit.properties --partition 0
console-consumer --topic lines --consumer.config latest.properties --from-beginning
console-consumer --topic absent --consumer-property allow.auto.create.topics=false --timeout-ms 500
topics --list --topic absent
console-consumer --topic payments --from-beginning --max-messages 1
console-consumer --topic payments --from-beginning --max-messages 1 --consumer.config committed.properties
console-consumer --topic payments --from-beginning --max-messages 1 --consumer.config committed.properties --isolation-level read_uncommitted
console-consumer --topic payments --from-beginning --max-messages 1 --command-property isolation.level=read_committed
console-consumer --topic payments --consumer-property isolation.level=sometimes
console-producer --topic keyed --reader-config reader.properties --compression-codec --sync <<< a|1|2\n|\n
console-producer --topic keyed --property parse.key=true --property key.separator=: <<< b:1\n\nc:2\n
console-producer --topic keyed --property parse.key=true --property ignore.error=true <<< no key\n
console-producer --topic keyed --property parse.key=true --property parse.headers=true --property null.marker=NIL --compression-codec zstd <<< h:1,g:NIL,\tNIL\tx\nNIL\td\tNIL\n
console-producer --topic keyed --property parse.headers=true <<< h\tx\n
console-producer --topic keyed --property parse.headers=true --property headers.separator=:
console-producer --topic keyed --producer-property max.request.size=200 --sync <<< {"x" * 300}\n
console-producer --topic keyed --producer.config committed.properties --batch-size 1 <<< last\n
console-consumer --topic keyed --from-beginning --max-messages 7 {ALL}
console-consumer --topic keyed --from-beginning --max-messages 6 --formatter-config format.properties
console-consumer --topic keyed --from-beginning --max-messages 2 --property print.value=false
console-producer --topic stamped <<< now\n
console-consumer --topic stamped --from-beginning --max-messages 1 --property print.timestamp=true
"""  # noqa: E501 -- a command is a line

GROUPS = f"""
{RESET} --topic orders --to-earliest --execute
{RESET} --topic orders:1 --to-latest --dry-run
consumer-groups --describe --group shop
{RESET} --all-topics --to-offset 2 --execute
{RESET} --topic orders:0 --shift-by -1 --execute
{RESET} --topic orders --topic lines --to-current --dry-run
{RESET} --topic lines --shift-by 1 --dry-run
{RESET} --topic orders --to-offset 99
{RESET} --topic orders --to-datetime 2020-09-13T12:26:41.000 --export
{RESET} --topic orders --to-datetime 2020-09-13T14:26:42.000+02:00 --dry-run
{RESET} --topic orders --by-duration P20000D --dry-run
{RESET} --from-file plan.csv --execute
{RESET} --topic orders --to-earliest --to-latest
{RESET} --topic orders --to-earliest --dry-run --execute
{RESET} --to-earliest --execute
{RESET} --group audit --from-file plans.csv --execute --export
consumer-groups --describe --group shop --group audit
consumer-groups --describe --group shop --state
consumer-groups --describe --group shop --members
consumer-groups --describe --group live
consumer-groups --describe --group live --members --verbose
consumer-groups --describe --group live --state --verbose
consumer-groups --describe --group modern --members
consumer-groups --describe --group modern
consumer-groups --list
consumer-groups --list --state stable --type
consumer-groups --list --state stable --type classic
consumer-groups --list --state sleeping
consumer-groups --describe
consumer-groups --reset-offsets --group live --topic orders --to-earliest --execute
consumer-groups --delete-offsets --group shop --topic orders:1
consumer-groups --describe --group shop --offsets
consumer-groups --delete --group live
consumer-groups --delete --group missing --group shop
consumer-groups --delete --group audit
consumer-groups --list
"""

ACLS = f"""
acls --list
acls --add {ANN} --operation Read --operation DescribeConfigs --topic t
acls --add {ANN} --operation read --topic t
acls --add {ANN} --allow-host 10.0.0.1 --deny-principal User:bob --group g
acls --add {ANN} --producer --topic shop- --transactional-id shop- --resource-pattern-type prefixed
acls --add --allow-principal User:cy --consumer --topic shop-a --group '*'
acls --add {ANN} --operation Write --group g
acls --add {ANN} --operation Read
acls --add --topic t
acls --add --allow-principal ann --topic t
acls --add {ANN} --consumer --topic t
acls --add {ANN} --topic t --resource-pattern-type match
acls --list
acls --list --topic shop-a
acls --list --topic shop-a --resource-pattern-type match
acls --list --principal User:bob
acls --remove {ANN} --operation Read --topic t --force
acls --remove --group g --force
acls --remove --topic shop- --resource-pattern-type any --force
acls --list
acls --add --allow-principal User:ANONYMOUS --cluster
acls --add {ANN} --producer --idempotent --topic t
acls --list --cluster
"""

_DIFFERENCES = {
    # Notices of Kafka 4.2.
    r"(?m)^.*is deprecated and will be removed.*\n": "",
    # The fields that docs/reference/image.md lists as omitted.
    r"\tTopicId: \S+|\t(LastKnown)?Elr: | synonyms=\{.*\}": "",
    # Kafka also lists the configs that a topic inherits from this broker.
    r"min\.insync\.replicas=1,?|,min\.insync\.replicas=1": "",
    r"retention\.ms=-1,(?=segment)": "",
    # Java's notation for large quotas.
    r"9\.0E7": "90000000.0",
    # Without --group, Kafka's consumer makes one up.
    r"(?m)^console-consumer-\d+\n": "",
    # Values that differ between runs.
    r"Time:\d+": "Time:TIME",
    r"127\.0\.0\.1:\d+": "ADDRESS",
    r"(?m)(?<=^live {12}|^modern {10})(.*?)(?:member-\S+|[\w+/-]{22}(?= )) +": r"\1MEMBER ",
    r"CONSUMER-ID +": "CONSUMER-ID ",
}


def results(run: Run, address: str, folder: Path) -> Iterator[tuple[str, list[str] | None]]:
    """Yield each command line with the lines of its output, or None if it fails."""
    for name, text in FILES.items():
        (folder / name).write_text(text)

    def run_all(script: str) -> Iterator[tuple[str, list[str] | None]]:
        for line in script.strip().splitlines():
            command, _, stdin = line.partition(" <<< ")
            name, *words = shlex.split(command)
            words = [str(folder / word) if word in FILES else word for word in words]
            text = stdin.encode().decode("unicode_escape")
            status, output = run(f"kafka-{name}", ["--bootstrap-server", address, *words], text)
            yield line, None if status else _comparable(name, output)

    yield from run_all(TOPICS)
    _produce(address)
    yield from run_all(RECORDS)
    with _member(address, "live", "classic"), _member(address, "modern", "consumer"):
        yield from run_all(GROUPS)
    yield from run_all(ACLS)


def _comparable(tool: str, output: str) -> list[str]:
    for pattern, replacement in _DIFFERENCES.items():
        output = re.sub(pattern, replacement, output)
    if tool == "console-consumer":
        return output.split("\n")
    # Kafka prints hash maps in their order, and its first ACL of each resource is indented further.
    return sorted(line.strip(" ") for line in output.splitlines() if line)


def _produce(address: str) -> None:
    producer = Producer({"bootstrap.servers": address, "transactional.id": "t", "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    for value, end in (
        (b"aborted", producer.abort_transaction),
        (b"paid", producer.commit_transaction),
    ):
        producer.begin_transaction()
        producer.produce("payments", value)
        assert producer.flush(TIMEOUT_S) == 0
        end(TIMEOUT_S)
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    for second in range(3):
        for partition in range(2):
            timestamp_ms = (1_600_000_000 + second) * 1000
            producer.produce("orders", b"order", partition=partition, timestamp=timestamp_ms)
    assert producer.flush(TIMEOUT_S) == 0


@contextlib.contextmanager
def _member(address: str, group: str, protocol: str) -> Iterator[None]:
    settings = {"group.id": group, "group.protocol": protocol, "client.id": "member"}
    consumer = Consumer(
        {"bootstrap.servers": address, "enable.auto.commit": False, "log_level": 0, **settings}
    )
    try:
        consumer.subscribe(["orders"])
        deadline_s = time.perf_counter() + TIMEOUT_S
        while not consumer.assignment():
            assert time.perf_counter() < deadline_s, f"{group} got no partitions"
            consumer.poll(0.05)
        yield
    finally:
        consumer.close()
