"""The fixtures for tests that run commands."""

from tests.support.cli.fixtures import module_broker, run

__all__ = ["module_broker", "run"]
