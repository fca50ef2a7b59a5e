"""A broker process whose output and metrics a test reads, as an operator would."""

import contextlib
import re
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

TIMEOUT_S = 60.0
POLL_S = 0.02

NO_SERVICES = ("--no-console", "--no-schema-registry", "--no-tables")


class ObservedBroker:
    """A running `tidings serve`."""

    def __init__(self, process: subprocess.Popen[bytes], output: Path) -> None:
        self.process = process
        self._output = output

    @property
    def output(self) -> str:
        """Everything that the broker has printed or logged."""
        return self._output.read_text()

    @property
    def address(self) -> str:
        """The address of the first listener."""
        return self.wait_for_output(r"listens (?:as \w+ )?on (\S+:\d+)")[1]

    def wait_for_output(self, pattern: str) -> re.Match[str]:
        """Wait until the output matches a regular expression."""
        self.wait_until(lambda: bool(re.search(pattern, self.output)), pattern)
        match = re.search(pattern, self.output)
        assert match
        return match

    def wait_until(self, condition: Callable[[], bool], description: str) -> None:
        """Wait for a condition; fail if the broker exits first, or after a timeout."""
        for _ in range(round(TIMEOUT_S / POLL_S)):
            has_exited = self.process.poll() is not None
            if condition():
                return
            if has_exited:
                break
            threading.Event().wait(POLL_S)
        raise AssertionError(f"gave up waiting for {description}:\n{self.output}")

    def get(self, path: str) -> str:
        """Return a page from the metrics port."""
        url = self.wait_for_output(r"Metrics are at (\S+)/metrics")[1]
        with urllib.request.urlopen(url + path, timeout=TIMEOUT_S) as response:
            return str(response.read().decode())

    def metric(self, selector: str) -> float:
        """Return the sum of the series that match `name{label="value"}`, as Prometheus would.

        Raises:
            KeyError: The broker does not export that metric at all.
        """
        name, labels = selector.partition("{")[0], re.findall(r'(\w+)="([^"]*)"', selector)
        families = list(text_string_to_metric_families(self.get("/metrics")))
        if not any(name.startswith(family.name) for family in families):
            raise KeyError(name)
        return sum(
            sample.value
            for family in families
            for sample in family.samples
            if sample.name == name and set(labels) <= sample.labels.items()
        )


@contextlib.contextmanager
def observed_broker(
    *options: object, prelude: str = "", has_metrics: bool = True
) -> Iterator[ObservedBroker]:
    """Start a broker on a free port. The Python code `prelude` runs first in its process."""
    command = [sys.executable, "-c", f"{prelude}\nfrom tidings.cli import main\nmain()", "serve"]
    command += ["--port", "0"] if "--listen" not in options else []
    command += ["--metrics-port", "0"] if has_metrics else []
    command += [*NO_SERVICES, *map(str, options)]
    with (
        tempfile.NamedTemporaryFile() as output,
        subprocess.Popen(command, stdout=output, stderr=output) as process,
    ):
        try:
            yield ObservedBroker(process, Path(output.name))
        finally:
            process.kill()
