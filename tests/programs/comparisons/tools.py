"""Records what Kafka's tools do on the command lines of `tool_script`. Part of `make clients`.

The exit status is 1 if the recording has changed, or if the image's stand-ins would overlook one
of Kafka's client properties. The options that they refuse are printed.
tests/image/tools/test_kafka_parity.py compares the stand-ins with the recording.
"""

# ruff: noqa: T201 -- a command

import base64
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from tests.support.cli import tool_script
from tests.support.servers import brokers, dependencies
from tidings.image.tools import load_tool
from tidings.image.tools.client_properties import is_known

CLASSES = {
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
}

CONFIG_CLASSES = ("admin.AdminClientConfig", "consumer.ConsumerConfig", "producer.ProducerConfig")

KAFKA_SETTINGS = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
)

PROPAGATION_S = 0.3
"""Kafka's controller confirms a change before the broker has applied it."""


def call(java: subprocess.Popen[bytes], *words: str) -> tuple[str, int, str]:
    """Run a class with arguments and input. Return all output, the status, and standard output."""
    assert java.stdin is not None
    assert java.stdout is not None
    java.stdin.write(b" ".join(base64.b64encode(word.encode()) for word in words) + b"\n")
    java.stdin.flush()
    everything, status, output = java.stdout.readline().split(b" ")
    return base64.b64decode(everything).decode(), int(status), base64.b64decode(output).decode()


def run_tool(
    java: subprocess.Popen[bytes], name: str, arguments: Sequence[str], stdin: str
) -> tuple[int, str]:
    """See `tool_script.Run`."""
    _, status, output = call(java, CLASSES[name], *arguments, stdin)
    time.sleep(PROPAGATION_S)
    return status, output


def oversights(java: subprocess.Popen[bytes]) -> Iterator[str]:
    """Yield the properties of Kafka's clients that the stand-ins neither honor nor refuse."""
    for config_class in CONFIG_CLASSES:
        html = call(java, f"org.apache.kafka.clients.{config_class}", "")[2]
        names = re.findall(r'<h4><a id="([^"]+)"', html)
        assert "bootstrap.servers" in names, html
        yield from (f"the property {name} has no class" for name in names if not is_known(name))


def print_refused_options(java: subprocess.Popen[bytes]) -> None:
    """Print the options of Kafka's tools that the stand-ins lack."""
    for tool, tool_class in CLASSES.items():
        theirs = re.findall(r"(?m)^--\w[\w.-]*", call(java, tool_class, "--help", "")[0])
        assert "--bootstrap-server" in theirs, tool
        ours = [name for parameter in load_tool(tool).params for name in parameter.opts]
        refused = [name for name in theirs if name not in (*ours, "--help")]
        print(f"{tool} refuses {', '.join(refused)}")


def main() -> int:
    """Update the recording, and return the exit status."""
    class_path = f"{dependencies.java_client()}:{dependencies.kafka_jars()}/*"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with (
        brokers.kafka(settings=KAFKA_SETTINGS, is_measured=False, timeout_s=300) as kafka,
        subprocess.Popen(dependencies.java("-cp", class_path, "Tools"), **pipes) as java,
        tempfile.TemporaryDirectory() as folder,
    ):
        results = list(tool_script.results(partial(run_tool, java), kafka.address, Path(folder)))
        problems = list(oversights(java))
        print_refused_options(java)
    text = "[\n" + ",\n".join(map(json.dumps, results)) + "\n]\n"
    if not tool_script.RECORDED.exists() or tool_script.RECORDED.read_text() != text:
        tool_script.RECORDED.write_text(text)
        problems.append(f"{tool_script.RECORDED.name} has changed")
    print(*problems or ["The recording is current."], sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
