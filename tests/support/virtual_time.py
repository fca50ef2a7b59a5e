"""Runs coroutine tests on an event loop that skips idle time."""

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any

from tidings.testing.loop import run


def on_virtual_time(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Decorate an async test to run on virtual time. Fixtures and parameters still work."""

    @wraps(test)
    def runs(*arguments: Any, **fixtures: Any) -> None:
        run(test(*arguments, **fixtures))

    return runs
