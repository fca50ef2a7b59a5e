"""The client program for confluent-kafka, kafka-python and aiokafka.

    python python_program.py LIBRARY run HOST:PORT PREFIX SCENARIO…
    python python_program.py LIBRARY member HOST:PORT TOPIC GROUP

scenarios.py describes the output. Old releases need Python 3.8, so this module and those that it
imports use neither newer features nor Tidings.
"""

from __future__ import annotations

import json
import select
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING

from tests.support.clients.python_admin import ADMIN_SCENARIOS
from tests.support.clients.python_client import SCENARIOS, Library, Unsupported, text

if TYPE_CHECKING:
    from tidings.types import Json


def emit(line: Json) -> None:
    sys.stdout.write(json.dumps(line) + "\n")
    sys.stdout.flush()


def run(library: Library, prefix: str, names: Sequence[str]) -> None:
    """Run scenarios and print their results."""
    for name in names:
        scenario = {**SCENARIOS, **ADMIN_SCENARIOS}[name]
        try:
            line: Json = {"observed": scenario(library, f"{prefix}-{name}")}
        except Unsupported as reason:
            line = {"unsupported": str(reason)}
        except Exception as error:  # noqa: BLE001 -- any exception is reported as the result
            line = {"error": repr(error)}
        emit({"scenario": name, **line})


def run_member(library: Library, topic: str, group: str) -> None:
    """Run a group member until stdin closes, printing its assignments and records."""
    assignment: list[int] = []

    def emit_new_assignment() -> None:
        nonlocal assignment
        if (assigned := member.assigned()) != assignment:
            assignment = assigned
            emit({"assigned": assignment})

    member = library.member(topic, group, emit_new_assignment)
    while not select.select([sys.stdin], [], [], 0)[0]:
        read = [text(value) for value in member.poll()]
        emit_new_assignment()
        if read:
            member.commit()
            emit({"read": read})
    member.leave()
    emit({"left": True})


def main(name: str, command: str, address: str, *arguments: str) -> None:
    """Run the command given on the command line."""
    library = import_module(f"tests.support.clients.{name}_library").library(address)
    if command == "member":
        run_member(library, *arguments)
    else:
        run(library, arguments[0], arguments[1:])


if __name__ == "__main__":
    main(*sys.argv[1:])
