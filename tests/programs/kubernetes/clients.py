"""Runs `RolloutClient` on the node, with each version of the Java client."""

import contextlib
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.support.clients.matrix import KAFKA_VERSIONS
from tests.support.servers import dependencies

_SOURCE = Path(__file__).with_name("RolloutClient.java")


def class_path(version: str) -> str:
    """Return the class path of the program. The first call needs the network."""
    jars = dependencies.kafka_jars(KAFKA_VERSIONS[version])
    return f"{dependencies.java_classes(_SOURCE, jars)}:{jars}/*"


@contextlib.contextmanager
def java_clients(bootstrap: str, *properties: str) -> Iterator[Callable[[], None]]:
    """Run the clients, and yield a function that checks that they all still work."""

    def check() -> None:
        for process in processes.values():
            print(file=process.stdin, flush=True)
        outcomes = {version: process.stdout.readline() for version, process in processes.items()}
        assert outcomes == dict.fromkeys(KAFKA_VERSIONS, "ok\n")

    with contextlib.ExitStack() as stack:
        processes = {}
        for version in KAFKA_VERSIONS:
            program = dependencies.java("-cp", class_path(version), "RolloutClient")
            command = [*program, f"java-{version}", f"bootstrap.servers={bootstrap}", *properties]
            processes[version] = stack.enter_context(
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            )
            stack.callback(processes[version].kill)
        check()
        yield check
