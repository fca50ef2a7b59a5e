"""A broker per test file, and a fixture that runs commands against it."""

from collections.abc import Callable, Iterator

import pytest
from click.testing import CliRunner, Result

from tidings.cli import main
from tidings.testing import broker
from tidings.testing.real_broker import RunningBroker


@pytest.fixture(scope="module")
def module_broker() -> Iterator[RunningBroker]:
    with broker() as running:
        yield running


@pytest.fixture
def run(kafka: RunningBroker) -> Callable[..., Result]:
    """Run a command against the broker, and assert that it exits with `status`, if any."""

    def run_command(*arguments: str, status: int = 0, stdin: str | bytes | None = None) -> Result:
        result = CliRunner().invoke(
            main, [*arguments, "--broker", kafka.bootstrap_servers], input=stdin
        )
        assert status in (result.exit_code, None), result.output
        return result

    return run_command
