"""A client program (see scenarios.py) that uses Kafka's command-line tools.

The scenarios use kafka-topics, kafka-configs, kafka-consumer-groups, kafka-delete-records and the
console producer and consumer. They cover only what these tools offer.
"""

import base64
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec

from tidings.types import Json

JAVA = shlex.split(sys.argv[1])
"""The command that starts Java with the tools on its class path."""

TOOLS = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "produce": "org.apache.kafka.tools.ConsoleProducer",
    "consume": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "offsets": "org.apache.kafka.tools.GetOffsetShell",
}

ERROR_CODES = {
    "TopicExistsException": 36,
    "InvalidTopicException": 17,
    "InvalidReplicationFactorException": 38,
    "InvalidPartitionsException": 37,
    "InvalidConfigurationException": 40,
    "GroupNotEmptyException": 68,
    "GroupIdNotFoundException": 69,
    "does not exist as expected": 3,
}
"""The error code for each message that the tools print."""


class Tools:
    """Runs the tools in a single JVM; see java/Tools.java."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            [*JAVA, "Tools"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )

    def run(self, name: str, *options: str, stdin: str = "") -> str:
        """Run a tool and return its output."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        words = [TOOLS[name], *options, stdin]
        line = b" ".join(base64.b64encode(word.encode()) for word in words) + b"\n"
        self._process.stdin.write(line)
        self._process.stdin.flush()
        return base64.b64decode(self._process.stdout.readline().split(b" ")[0]).decode()


TOOLS_PROCESS = Tools()


def tool(name: str, broker: str, *options: str, stdin: str = "") -> str:
    """Run a tool and return its output."""
    return TOOLS_PROCESS.run(name, "--bootstrap-server", broker, *options, stdin=stdin)


def error_code(output: str) -> int:
    """Return the code of the first error in a tool's output; 0 if there is none."""
    codes = [number for text, number in ERROR_CODES.items() if text in output]
    return codes[0] if codes else 0


def parse_integer(pattern: str, output: str) -> int:
    """Return the integer that a pattern captures.

    Raises:
        RuntimeError: The pattern does not match. The message is the end of the output.
    """
    match = re.search(pattern, output)
    if match is None:
        raise RuntimeError(output.strip()[-500:])
    return int(match[1])


def produce_with(codec: str) -> Callable[[str, str], Json]:
    """Return a scenario that runs the console producer and consumer with a codec."""

    def scenario(broker: str, topic: str) -> Json:
        lines = "".join(f"v{index}\n" for index in range(10))
        tool("produce", broker, "--topic", topic, "--compression-codec", codec, stdin=lines)
        options = ["--topic", topic, "--from-beginning", "--max-messages", "10"]
        formatting = ["--formatter-property", "print.offset=true", "--timeout-ms", "20000"]
        output = tool("consume", broker, *options, *formatting)
        pairs = re.findall(r"^Offset:(\d+)\t(.*)$", output, re.MULTILINE)
        return {
            "offsets": [int(offset) for offset, _ in pairs],
            "read": [value for _, value in pairs],
        }

    return scenario


def admin_topics(broker: str, topic: str) -> Json:
    """Create, grow and delete a topic, and try invalid requests."""

    def topics(verb: str, name: str, *options: str) -> str:
        return tool("topics", broker, f"--{verb}", "--topic", name, *options)

    def count() -> int:
        return parse_integer(r"PartitionCount: (\d+)", topics("describe", topic))

    topics("create", topic, "--partitions", "3")
    created = count()
    again = error_code(topics("create", topic))
    invalid = error_code(topics("create", "not-ä-name"))
    copies = error_code(topics("create", f"{topic}-copies", "--replication-factor", "3"))
    topics("alter", topic, "--partitions", "5")
    grown = count()
    shrunk = error_code(topics("alter", topic, "--partitions", "4"))
    topics("delete", topic)
    return {
        "created": created,
        "again": again,
        "invalid": invalid,
        "copies": copies,
        "grown": grown,
        "shrunk": shrunk,
        "missing": error_code(topics("delete", topic)),
    }


def admin_configs(broker: str, topic: str) -> Json:
    """Read and change retention.ms, and try invalid configs."""
    entity = ["--entity-type", "topics", "--entity-name", topic]

    def retention() -> list[str]:
        output = tool("configs", broker, "--describe", "--all", *entity)
        match = re.search(
            r"^ +retention\.ms=(-?\d+) sensitive=\w+ synonyms=\{(\w*)", output, re.MULTILINE
        )
        if match is None:
            raise RuntimeError(output.strip()[-500:])
        return [match[1], match[2]]

    def alter(setting: str) -> int:
        return error_code(tool("configs", broker, "--alter", "--add-config", setting, *entity))

    tool("topics", broker, "--create", "--topic", topic)
    before = retention()
    alter("retention.ms=12345")
    return {
        "before": before,
        "after": retention(),
        "malformed": alter("retention.ms=soon"),
        "unknown": alter("no.such.config=1"),
    }


def admin_records(broker: str, topic: str) -> Json:
    """Delete records with kafka-delete-records, and read the first remaining one."""

    def delete(before: int) -> str:
        partition = {"topic": topic, "partition": 0, "offset": before}
        with tempfile.NamedTemporaryFile(suffix=".json") as file:
            Path(file.name).write_bytes(msgspec.json.encode({"partitions": [partition]}))
            return tool("records", broker, "--offset-json-file", file.name)

    lines = "".join(f"v{index}\n" for index in range(10))
    tool("produce", broker, "--topic", topic, stdin=lines)
    # The producer may still be sending when its tool returns, so wait for all records.
    tool("consume", broker, "--topic", topic, "--from-beginning", "--max-messages", "10")
    low = parse_integer(r"low_watermark: (\d+)", delete(4))
    beyond = 1 if "OffsetOutOfRangeException" in delete(99) else 0
    start = parse_integer(
        rf"{topic}:0:(\d+)", tool("offsets", broker, "--topic", topic, "--time", "-2")
    )
    options = ["--topic", topic, "--from-beginning", "--max-messages", "1"]
    output = tool("consume", broker, *options, "--timeout-ms", "20000")
    match = re.search(r"^v\d$", output, re.MULTILINE)
    return {
        "low_watermark": low,
        "beyond": beyond,
        "start": start,
        "first": match[0] if match else output,
    }


def admin_groups(broker: str, topic: str) -> Json:
    """Consume with a group, then describe, list and delete the group."""
    group = f"{topic}-group"
    lines = "".join(f"v{index}\n" for index in range(10))
    tool("produce", broker, "--topic", topic, stdin=lines)
    jvm = [*JAVA, TOOLS["consume"]]
    options = ["--bootstrap-server", broker, "--topic", topic, "--from-beginning"]
    command = [
        *jvm,
        *options,
        "--group",
        group,
        "--command-property",
        "auto.commit.interval.ms=100",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as consumer:
        assert consumer.stdout is not None
        for _ in range(10):
            consumer.stdout.readline()
        stable = _state(broker, group)
        busy = error_code(tool("groups", broker, "--delete", "--group", group))
        consumer.terminate()
    empty, _ = _state(broker, group)
    listed = group in tool("groups", broker, "--list").split()
    output = tool("groups", broker, "--describe", "--group", group)
    committed = parse_integer(rf"{group} +{topic} +0 +(\d+)", output)
    tool("groups", broker, "--delete", "--group", group)
    return {
        "stable": stable,
        "busy": busy,
        "empty": empty,
        "listed": listed,
        "committed": committed,
        "gone": error_code(tool("groups", broker, "--delete", "--group", group)),
    }


def _state(broker: str, group: str) -> list[Json]:
    output = tool("groups", broker, "--describe", "--state", "--group", group)
    match = re.search(r" (Stable|Empty) +(\d+) *$", output, re.MULTILINE)
    if match is None:
        raise RuntimeError(output.strip()[-500:])
    return [match[1], int(match[2])]


SCENARIOS: dict[str, Callable[[str, str], Json]] = {
    **{f"produce-{codec}": produce_with(codec) for codec in ("none", "zstd")},
    "admin-topics": admin_topics,
    "admin-configs": admin_configs,
    "admin-groups": admin_groups,
    "admin-records": admin_records,
}


def main(broker: str, prefix: str, names: list[str]) -> None:
    """Run scenarios and print their results."""
    for name in names:
        line: Json = {"scenario": name}
        try:
            if name in SCENARIOS:
                line["observed"] = SCENARIOS[name](broker, f"{prefix}-{name}")
            else:
                line["unsupported"] = "the Java client is tried for this"
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            line["error"] = str(error)
        sys.stdout.write(msgspec.json.encode(line).decode() + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main(sys.argv[3], sys.argv[4], sys.argv[5:])
