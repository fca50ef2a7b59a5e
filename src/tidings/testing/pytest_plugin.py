"""The pytest fixtures that Tidings installs; see docs/guides/testing-your-app.md.

Every pytest session loads this module, even one that has nothing to do with Kafka. So it imports
nothing before a test needs a broker, and loads the hooks only into a pytest that supports them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from tidings.testing.real_broker import RunningBroker

_IS_SUPPORTED = hasattr(pytest, "StashKey")  # since pytest 7.0

if _IS_SUPPORTED:
    pytest_plugins = ["tidings.testing.pytest_promises"]

    SHARED_BROKER: pytest.StashKey[tuple[RunningBroker, Mapping[str, Any]]] = pytest.StashKey()
    """The broker of `kafka_broker`, and the options with which it was started."""


@pytest.fixture(scope="session")
def kafka_broker_options() -> Mapping[str, Any]:
    """The arguments of `tidings.testing.broker` for the shared broker. Override this fixture."""
    return {}


@pytest.fixture(scope="session")
def kafka_broker(
    pytestconfig: pytest.Config, kafka_broker_options: Mapping[str, Any]
) -> Iterator[RunningBroker]:
    """A real broker that all tests share. With pytest-xdist, each worker has its own."""
    if not _IS_SUPPORTED:
        pytest.fail(f"Tidings needs pytest 7 or newer, not {pytest.__version__}.", pytrace=False)
    from tidings.testing import broker  # noqa: PLC0415 -- see above

    with broker(**kafka_broker_options) as running:
        pytestconfig.stash[SHARED_BROKER] = running, kafka_broker_options
        yield running
        del pytestconfig.stash[SHARED_BROKER]


@pytest.fixture
def fresh_kafka(kafka_broker: RunningBroker) -> Iterator[RunningBroker]:
    """The shared broker, reset so that no topics, groups, clients or faults remain."""
    kafka_broker.reset()
    yield kafka_broker
    kafka_broker.clear_faults()
