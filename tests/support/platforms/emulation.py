"""Imitates macOS on Linux: no Linux-only APIs, no /proc, and no loopback address but 127.0.0.1.

    ulimit -Sn 256; PYTHONPATH=$PWD/tests/support/platforms IMITATED=macos make basic-tests

Only `tidings` and its tests see another platform; all other packages see Linux.
"""

import builtins
import ctypes
import errno
import fcntl
import io
import os
import platform
import resource
import select
import signal
import socket
import sys
import types
from typing import Any

MACOS_LACKS = {
    os: "fdatasync posix_fallocate posix_fadvise copy_file_range pipe2 memfd_create pidfd_open "
    "eventfd splice sched_getaffinity sched_setaffinity getxattr setxattr setresuid setresgid "
    "getresuid waitid O_DIRECT O_PATH O_TMPFILE O_NOATIME RWF_NOWAIT",
    resource: "prlimit RUSAGE_THREAD",
    select: "epoll POLLRDHUP",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo SIGRTMIN",
    socket: "TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_INFO TCP_CORK TCP_QUICKACK SO_PEERCRED AF_NETLINK",
}

F_FULLFSYNC = 51
"""Linux rejects this command, as some macOS file systems do."""


def restricted(module: types.ModuleType, hidden: set[str], **overrides: object) -> object:
    """Return a proxy that hides or overrides some attributes. Patches reach the module itself."""

    class Proxy:
        def __getattribute__(self, name: str) -> Any:
            if name in hidden:
                raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
            if name == "__dict__":
                return vars(module) | overrides
            return overrides[name] if name in overrides else getattr(module, name)

        def __setattr__(self, name: str, value: object) -> None:
            (overrides if name in overrides else vars(module))[name] = value

        def __delattr__(self, name: str) -> None:
            delattr(module, name)

    return Proxy()


class PortableLibrary(ctypes.CDLL):
    """The C library without its Linux-only functions."""

    def __getattr__(self, name: str) -> Any:
        if name in {"sync_file_range", "fallocate", "prctl", "mallopt", "malloc_trim"}:
            raise AttributeError(name)
        return super().__getattr__(name)


def _without_proc(function):
    def call(*arguments, **keywords):
        if arguments and f"{arguments[0]}/".startswith(("/proc/", "/sys/")):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
        return function(*arguments, **keywords)

    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in functions:
            functions.add(call)
    return call


def _bind(self, address, real_bind=socket.socket.bind):
    if self.family == socket.AF_INET and address[0][:4] == "127." and address[0] != "127.0.0.1":
        raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
    real_bind(self, address)


def imitate_macos() -> None:
    """Make our modules that are imported afterwards see macOS."""
    replaced = {
        "ctypes": restricted(ctypes, set(), CDLL=PortableLibrary),
        **{
            module.__name__: restricted(module, set(names.split()))
            for module, names in MACOS_LACKS.items()
        },
        "platform": restricted(platform, set(), system=lambda: "Darwin"),
        "fcntl": restricted(fcntl, set(), F_FULLFSYNC=F_FULLFSYNC),
        "sys": restricted(sys, set(), platform="darwin"),
    }
    real_import = builtins.__import__

    def emulated_import(name: str, *arguments: Any, **keywords: Any) -> types.ModuleType:
        importer = (arguments[0] if arguments else keywords.get("globals")) or {}
        if name in replaced and str(importer.get("__name__", "")).startswith(("tidings", "tests.")):
            return replaced[name]
        return real_import(name, *arguments, **keywords)

    builtins.__import__ = emulated_import
    builtins.open = io.open = _without_proc(io.open)
    for name in ("open", "stat", "lstat", "listdir", "scandir", "readlink"):
        setattr(os, name, _without_proc(getattr(os, name)))
    socket.socket.bind = _bind


assert os.environ["IMITATED"] == "macos"
imitate_macos()
