"""Protects the broker's thread from the patches of an application's tests."""

import asyncio
import datetime as dt
import os
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType

from tidings.errors import InvalidRequest
from tidings.system.open_files import OPEN_MAX, allow_open_files

THREAD_NAME = "tidings broker"

FAKE_FILES_REMEDY = (
    "pyfakefs is active, but the test broker needs real files for a data folder, certificates, "
    "SQL, JSON Schema and Protobuf. Call fs.pause() first."
)

_ORIGINALS = {
    name: vars(module)[name]
    for part in ("events", "futures", "locks", "queues", "taskgroups", "tasks", "timeouts")
    for module in [import_module(f"asyncio.{part}")]
    for name in module.__all__
}
"""The public names of asyncio. A patch replaces a name in the package, not in these modules."""


class _WatchedAsyncio(ModuleType):
    """The `asyncio` package, which notices when a name is patched or restored."""

    def __setattr__(self, name: str, value: object) -> None:
        # The shield comes first, so that the broker's thread cannot see the patch in between.
        super().__setattr__("__class__", _ShieldedAsyncio)
        super().__setattr__(name, value)
        _shield_if_patched()

    def __reduce__(self) -> tuple[object, tuple[str]]:
        # cloudpickle recognizes only plain modules.
        return import_module, (self.__name__,)


class _ShieldedAsyncio(_WatchedAsyncio):
    """The `asyncio` package, whose patched names keep their originals in the broker's thread.

    `patch("shop.asyncio.sleep")` replaces the function for the whole process, so the periodic tasks
    of the broker and its libraries would never yield. All other threads still see the patch.
    """

    def __getattribute__(self, name: str) -> object:
        value = super().__getattribute__(name)
        original = _ORIGINALS.get(name, value)
        if original is not value and threading.current_thread().name == THREAD_NAME:
            return original
        return value


def _shield_if_patched() -> None:
    """Shield `asyncio` only while it is patched, because the shield slows down every lookup."""
    names = vars(asyncio)
    is_patched = any(names.get(name) is not original for name, original in _ORIGINALS.items())
    ModuleType.__setattr__(
        asyncio, "__class__", _ShieldedAsyncio if is_patched else _WatchedAsyncio
    )


def prepare_process() -> None:
    """Adapt the process of a test to a broker. Call this before importing the broker.

    Raises:
        InvalidRequest: No broker can run under the test's patches.
    """
    _require_real_threads()
    _require_sockets()
    _import_datetime_subclasses()
    _shield_if_patched()
    # Both ends of each connection count against the limit of this process.
    allow_open_files(OPEN_MAX)


def _require_sockets() -> None:
    if socket.socket.__module__ == "pytest_socket":
        raise InvalidRequest(
            "the test broker needs sockets, but pytest-socket has disabled them. Run pytest with "
            "--allow-hosts=127.0.0.1,::1, or mark the test with pytest.mark.enable_socket"
        )


def _import_datetime_subclasses() -> None:
    """Import kio with the real `datetime`, because its classes cannot extend freezegun's."""
    current = dt.datetime
    if current.__module__ != "freezegun.api":
        return
    vars(dt)["datetime"] = sys.modules["freezegun.api"].real_datetime
    try:
        import_module("kio.static.primitive")
    finally:
        vars(dt)["datetime"] = current


def _require_real_threads() -> None:
    """Raise InvalidRequest if threads are greenlets, so that the broker would block the test."""
    for library, module, check in (
        ("gevent", "gevent.monkey", "is_module_patched"),
        ("eventlet", "eventlet.patcher", "is_monkey_patched"),
    ):
        is_patched = getattr(sys.modules.get(module), check, None)
        if is_patched and (is_patched("threading") or is_patched("thread")):
            raise InvalidRequest(
                f"the test broker needs a real thread, but {library} has patched `threading`. "
                "Pass thread=False to its patch, or run the broker in another process with "
                "`tidings run -- pytest` and connect to KAFKA_BOOTSTRAP_SERVERS"
            )


def has_fake_files() -> bool:
    """Return whether pyfakefs has replaced the file system."""
    return type(os).__module__.startswith("pyfakefs")


@contextmanager
def explaining_fake_files() -> Iterator[None]:
    """Add a remedy to the error of a block that may need real files, if pyfakefs is active."""
    try:
        yield
    except Exception as error:
        if has_fake_files():
            error.add_note(FAKE_FILES_REMEDY)
        raise
