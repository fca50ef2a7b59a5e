"""Coverage-guided fuzzing of a broker's connection: `make fuzz`.

Each input is a client's byte stream. The broker may respond or close the connection. An unexpected
error or a leaked resource ends the run, and saves the input to a file. Brokers are reused across
inputs.
"""

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["tidings.kafka"]):
    from tests.support.kafka.fuzzed_broker import FuzzedBroker, requests

INPUTS_PER_WORLD = 2000
"""The broker is replaced after this many inputs, because inputs create topics."""


class Target:
    """Feeds inputs to brokers."""

    def __init__(self) -> None:
        self._world = FuzzedBroker()
        self._input_count = 0

    def __call__(self, data: bytes) -> None:
        self._input_count += 1
        if self._input_count % INPUTS_PER_WORLD == 0:
            self._world.close()
            self._world = FuzzedBroker()
        # Split the input, so that a frame can span two reads.
        middle = len(data) // 2
        self._world.send([data[:middle], data[middle:]])


def main() -> None:
    """Run libFuzzer on a corpus with one request per API, or replay the given input file."""
    if any(Path(argument).is_file() for argument in sys.argv[1:]):
        atheris.Setup(sys.argv, Target())
        atheris.Fuzz()
    with tempfile.TemporaryDirectory() as corpus:
        for number, data in enumerate(requests()):
            (Path(corpus) / f"{number}").write_bytes(data)
        atheris.Setup([*sys.argv, corpus], Target())
        atheris.Fuzz()


if __name__ == "__main__":
    main()
