"""The pytest hooks around a test with a broker. `tidings.testing.pytest_plugin` loads them."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, cast

import pytest

from tidings.testing.pytest_plugin import SHARED_BROKER

if TYPE_CHECKING:
    from tidings.testing.real_broker import RunningBroker


def pytest_configure(config: pytest.Config) -> None:
    """Add the second implementation of `pytest_runtest_call`."""
    config.pluginmanager.register(_Judge())


@pytest.hookimpl(trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fail a test whose broker options would be ignored, because pytest keeps the first broker."""
    fixtures = getattr(item, "funcargs", {})
    shared, options = item.config.stash.get(SHARED_BROKER, (None, None))
    is_shared = shared is not None and fixtures.get("kafka_broker") is shared
    if is_shared and (wanted := fixtures.get("kafka_broker_options", options)) != options:
        pytest.fail(
            f"kafka_broker_options is {wanted} for this test, but the shared broker already runs "
            f"with {options}. Override the fixture once, in the top conftest.py, or start another "
            "broker with tidings.testing.broker().",
            pytrace=False,
        )


# Before version 1.1, pluggy has only this kind of wrapper, which must not raise exceptions.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Prepare an async test for judging, and discard the promises of a test that has failed."""
    with _judged_in_its_loop(item):
        yield
    for broker in _brokers_of(item):
        broker.take_promises()


class _Judge:
    @pytest.hookimpl(trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Judge the promises of a test. pytest gets here only if the test has passed."""
        for broker in _brokers_of(item):
            with _without_traceback():
                broker.judge()


def _brokers_of(item: pytest.Item) -> list[RunningBroker]:
    """Return the shared broker, which a test may get in any way, and brokers of other fixtures."""
    shared, _ = item.config.stash.get(SHARED_BROKER, (None, None))
    values = (shared, *getattr(item, "funcargs", {}).values())
    brokers = {
        id(value): value
        for value in values
        if type(value).__module__ == "tidings.testing.real_broker"
    }
    return cast("list[RunningBroker]", list(brokers.values()))


@contextmanager
def _judged_in_its_loop(item: pytest.Item) -> Iterator[None]:
    """Make an async test judge its promises itself, since its loop stops when it returns."""
    if not (
        isinstance(item, pytest.Function)
        and inspect.iscoroutinefunction(item.obj)
        and _brokers_of(item)
    ):
        yield
        return
    test = item.obj

    @functools.wraps(test)
    async def judged(*args: object, **kwargs: object) -> object:
        __tracebackhide__ = True
        result = await test(*args, **kwargs)
        for broker in _brokers_of(item):
            with _without_traceback():
                await broker.judge_async()
        return result

    item.obj = judged
    try:
        yield
    finally:
        item.obj = test


@contextmanager
def _without_traceback() -> Iterator[None]:
    """Report a broken promise by its verdict alone, since no line of the test is at fault."""
    try:
        yield
    except AssertionError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
