"""Emulates macOS or Windows on Linux, by hiding Linux-only APIs from `tidings`.

    PYTHONPATH=tests/support/platforms IMITATED=windows pytest tests/embedded

Only modules of `tidings` see another platform; the tests and all other packages see Linux.
"""

import asyncio
import builtins
import ctypes
import errno
import fcntl
import os
import signal
import sys
import types
from collections.abc import Callable
from pathlib import Path
from typing import Any

MACOS_LACKS = {"fdatasync", "posix_fallocate", "posix_fadvise", "copy_file_range", "pipe2"}
"""Names in the `os` module."""

WINDOWS_LACKS = {
    *MACOS_LACKS,
    *(
        "pread",
        "pwrite",
        "preadv",
        "pwritev",
        "readv",
        "writev",
        "sendfile",
        "lockf",
        "set_blocking",
    ),
    *("O_DIRECTORY", "O_CLOEXEC", "O_NONBLOCK", "O_SYNC", "O_DSYNC", "O_NOFOLLOW"),
    *("fork", "killpg", "getpgid", "setsid", "getuid", "geteuid", "getloadavg", "uname", "nice"),
    *("sysconf", "statvfs", "fchmod", "fchown", "chown", "mkfifo", "register_at_fork"),
}

WINDOWS_LACKS_SIGNALS = {"SIGKILL", "SIGSTOP", "SIGCONT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGCHLD"}

WINDOWS_LACKS_MODULES = {"fcntl", "resource", "uvloop", "pwd", "grp", "termios"}

F_FULLFSYNC = 51
"""Linux rejects this command, as some macOS file systems do."""


class RestrictedModule(types.ModuleType):
    """A module proxy that hides some attributes and overrides others."""

    def __init__(self, module: types.ModuleType, hidden: set[str], **overrides: object) -> None:
        super().__init__(module.__name__)
        self.__dict__.update(overrides)
        self._module, self._hidden = module, hidden

    def __getattr__(self, name: str) -> Any:
        if name in self._hidden:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return getattr(self._module, name)


def is_called_from_tidings() -> bool:
    """Whether a call comes from `tidings`, directly or through the standard library."""
    frame = sys._getframe(2)
    for _ in range(6):
        if str(frame.f_globals.get("__name__", "")).startswith("tidings"):
            return True
        if frame.f_back is None:
            return False
        frame = frame.f_back
    return False


def with_check(function: Callable[..., Any], refuse: Callable[..., None]) -> Callable[..., Any]:
    """Wrap `function` so that calls from `tidings` first pass the check `refuse`."""

    def call(*arguments: Any, **keywords: Any) -> Any:
        if is_called_from_tidings():
            refuse(*arguments, **keywords)
        return function(*arguments, **keywords)

    return call


def is_open(path: str | Path) -> bool:
    """Whether this process has the file open."""
    try:
        status = Path(path).stat()
    except OSError:
        return False
    for link in Path("/proc/self/fd").iterdir():
        try:
            if os.path.samestat(link.stat(), status):
                return True
        except OSError:
            continue
    return False


def refuse_folder(path: Any, *_: Any, **__: Any) -> None:
    if Path(path).is_dir():
        raise PermissionError(errno.EACCES, "Windows cannot open a folder", str(path))


def refuse_open(path: Any, *_: Any, **__: Any) -> None:
    if is_open(path):
        raise PermissionError(errno.EACCES, "Windows cannot remove an open file", str(path))


def refuse_existing(_old: Any, new: Any, **__: Any) -> None:
    if Path(new).exists():
        raise FileExistsError(errno.EEXIST, "Windows cannot rename over a file", str(new))


def refuse_read_only(file: int) -> None:
    if fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
        raise OSError(errno.EBADF, "Windows syncs only files that are open for writing")


def refuse(*_: Any, **__: Any) -> None:
    raise NotImplementedError


class PortableLibrary(ctypes.CDLL):
    """The C library without its Linux-only functions."""

    def __init__(self, name: str | None, *arguments: Any, **keywords: Any) -> None:
        if name is None and os.environ["IMITATED"] == "windows":
            raise TypeError("argument of type 'NoneType' is not iterable")
        super().__init__(name, *arguments, **keywords)

    def __getattr__(self, name: str) -> Any:
        if name in {"sync_file_range", "fallocate"}:
            raise AttributeError(name)
        return super().__getattr__(name)


def imitate(platform: str) -> None:
    """Make modules of `tidings` that are imported afterwards see another platform."""
    missing: set[str] = set()
    replaced: dict[str, types.ModuleType] = {
        "ctypes": RestrictedModule(ctypes, set(), CDLL=PortableLibrary)
    }
    if platform == "macos":
        replaced["os"] = RestrictedModule(os, MACOS_LACKS)
        replaced["fcntl"] = RestrictedModule(fcntl, set(), F_FULLFSYNC=F_FULLFSYNC)
        replaced["sys"] = RestrictedModule(sys, set(), platform="darwin")
    else:
        assert platform == "windows"
        missing = WINDOWS_LACKS_MODULES
        for name, refusal in {
            "open": refuse_folder,
            "unlink": refuse_open,
            "remove": refuse_open,
            "rename": refuse_existing,
            "fsync": refuse_read_only,
        }.items():
            # Patch the real `os` module, because pathlib calls it.
            setattr(os, name, with_check(getattr(os, name), refusal))
        replaced["os"] = RestrictedModule(os, WINDOWS_LACKS, name="nt", O_BINARY=0)
        replaced["signal"] = RestrictedModule(signal, WINDOWS_LACKS_SIGNALS)
        replaced["sys"] = RestrictedModule(sys, set(), platform="win32")
        for name in ("add_signal_handler", "add_reader", "add_writer"):
            setattr(asyncio.SelectorEventLoop, name, refuse)
    real_import = builtins.__import__

    def emulated_import(name: str, *arguments: Any, **keywords: Any) -> types.ModuleType:
        importer = (arguments[0] if arguments else keywords.get("globals")) or {}
        if str(importer.get("__name__", "")).startswith("tidings"):
            if name in missing:
                raise ModuleNotFoundError(f"No module named {name!r}", name=name)
            if name in replaced:
                return replaced[name]
        return real_import(name, *arguments, **keywords)

    builtins.__import__ = emulated_import


imitate(os.environ["IMITATED"])
