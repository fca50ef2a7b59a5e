"""The pytest fixtures that Tidings installs; see docs/testing-your-app.md.

Every pytest session loads this module, so it imports nothing before a test needs a broker.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tidings.testing.real_broker import RunningBroker


pytest_plugins = ["tidings.testing.trouble.pytest_plugin"]


@pytest.fixture(scope="session")
def kafka_broker() -> "Iterator[RunningBroker]":
    """A real broker that all tests share. With pytest-xdist, each worker has its own."""
    from tidings.testing import broker  # noqa: PLC0415 -- see above

    with broker() as running:
        yield running


@pytest.fixture
def fresh_kafka(kafka_broker: "RunningBroker") -> "Iterator[RunningBroker]":
    """The shared broker, reset so that no topics, groups, clients or faults remain."""
    kafka_broker.reset()
    yield kafka_broker
    kafka_broker.clear_faults()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Judge the promises of a test after it has passed."""
    yield
    brokers = {id(value): value for value in getattr(item, "funcargs", {}).values()}
    for broker in brokers.values():
        if type(broker).__module__ == "tidings.testing.real_broker":
            try:
                broker.judge()
            except AssertionError as broken:
                # No line of the test is at fault, so a traceback would not help.
                raise pytest.fail.Exception(str(broken), pytrace=False) from None
