"""Keeps the processes that Tidings starts away from some servers and files, on Linux.

A seccomp filter suspends each call that connects a socket, or may change or lock a file, until a
thread of ours has seen its target; see seccomp_unotify(2). The filter belongs to one thread, and
to all processes that descend from it, so Tidings itself is not affected.

This protects against a wrong setting. It is no sandbox: a program can evade it on purpose.
"""

import ctypes
import errno
import os
import platform
import re
import select
import socket
import struct
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple


class Server(NamedTuple):
    """The target of a connection."""

    ip_address: str
    port: int


class WriteLock(NamedTuple):
    """An exclusive lock on a part of a file, which a process is about to take."""

    path: Path
    offset: int
    process_group: int


Target = Path | Server | WriteLock
"""A path is that of a file or a Unix socket. All paths are resolved."""

KERNEL_MIN = (5, 8)
"""Earlier kernels do not report that the last process of a filter has ended."""

PATH_BYTES_MAX = 4096


class _Call(NamedTuple):
    """The positions of a system call's arguments."""

    paths: Sequence[int] = ()
    has_directories: bool = False
    """Whether each path follows the descriptor of a directory."""
    flags: int | None = None
    command: int | None = None


_CONNECT, _FCNTL = _Call(), _Call(command=1)
_OPEN, _OPEN_AT = _Call((0,), flags=1), _Call((1,), has_directories=True, flags=2)
_UNLINK, _UNLINK_AT = _Call((0,)), _Call((1,), has_directories=True)
_RENAME, _RENAME_AT = _Call((0, 1)), _Call((1, 3), has_directories=True)


class _Architecture(NamedTuple):
    audit_id: int
    seccomp: int
    calls: Mapping[int, _Call]


_ARCHITECTURES = {
    "x86_64": _Architecture(
        0xC000003E,
        317,
        {42: _CONNECT, 257: _OPEN_AT, 263: _UNLINK_AT, 264: _RENAME_AT, 316: _RENAME_AT}
        | {72: _FCNTL, 2: _OPEN, 87: _UNLINK, 82: _RENAME},
    ),
    "aarch64": _Architecture(
        0xC00000B7,
        277,
        {203: _CONNECT, 25: _FCNTL, 56: _OPEN_AT, 35: _UNLINK_AT, 38: _RENAME_AT, 276: _RENAME_AT},
    ),
}

# From linux/fcntl.h, linux/filter.h, linux/seccomp.h and linux/prctl.h.
_SET_LOCK, _WRITE_LOCK, _LOCK = 6, 1, struct.Struct("=h6xq")
_LOAD, _IF_EQUAL, _IF_ANY_BIT, _RETURN = 0x20, 0x15, 0x45, 0x06
_NUMBER_OFFSET, _ARCHITECTURE_OFFSET, _ARGUMENTS_OFFSET = 0, 4, 16
_ALLOW, _NOTIFY = (_RETURN, 0, 0, 0x7FFF0000), (_RETURN, 0, 0, 0x7FC00000)
_SET_NO_NEW_PRIVILEGES, _SET_FILTER, _NEW_LISTENER, _CONTINUE = 38, 1, 8, 1
_RECEIVE, _SEND = 0xC0502100, 0xC0182101
_NOTIFICATION, _RESPONSE = struct.Struct("=QI4xi12x6Q"), struct.Struct("=Q8xiI")


@contextmanager
def fence(is_allowed: Callable[[Target], bool], *, watches_files: bool) -> Iterator[Executor]:
    """Provide a thread whose child processes get EACCES for a target that is not allowed.

    They cannot gain privileges, as with sudo. `is_allowed` runs in another thread.

    Raises:
        OSError: The system has no such filters.
    """
    architecture = _ARCHITECTURES.get(platform.machine())
    kernel = tuple(map(int, re.findall(r"\d+", platform.release())[:2]))
    if platform.system() != "Linux" or kernel < KERNEL_MIN or not architecture:
        raise OSError(errno.ENOSYS, "it needs Linux 5.8 or later, on x86-64 or ARM64")
    calls = {n: call for n, call in architecture.calls.items() if watches_files or call is _CONNECT}
    with ThreadPoolExecutor(1, "tidings fenced") as thread:
        listener = thread.submit(_install, architecture._replace(calls=calls)).result()
        arguments = listener, calls, is_allowed
        threading.Thread(target=_serve, args=arguments, name="tidings fence", daemon=True).start()
        yield thread


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _call(name: str, *arguments: object) -> int:
    widened = (ctypes.c_ulong(value) if isinstance(value, int) else value for value in arguments)
    result: int = getattr(_libc(), name)(*widened)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _install(architecture: _Architecture) -> int:
    """Filter the current thread's calls, and return the descriptor that receives them."""
    # An instruction is its code, how many it skips if true and if false, and its operand.
    program = [(_LOAD, 0, 0, _ARCHITECTURE_OFFSET), (_IF_EQUAL, 1, 0, architecture.audit_id)]
    program += [_ALLOW, (_LOAD, 0, 0, _NUMBER_OFFSET)]
    for number, call in architecture.calls.items():
        branch = [_NOTIFY]
        if call.flags is not None:
            load = _LOAD, 0, 0, _ARGUMENTS_OFFSET + 8 * call.flags
            branch = [load, (_IF_ANY_BIT, 0, 1, os.O_WRONLY | os.O_RDWR), _NOTIFY, _ALLOW]
        if call.command is not None:
            load = _LOAD, 0, 0, _ARGUMENTS_OFFSET + 8 * call.command
            branch = [load, (_IF_EQUAL, 0, 1, _SET_LOCK), _NOTIFY, _ALLOW]
        program += [(_IF_EQUAL, 0, len(branch), number), *branch]
    program.append(_ALLOW)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    _call("prctl", _SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    return _call("syscall", architecture.seccomp, _SET_FILTER, _NEW_LISTENER, header)


def _serve(listener: int, calls: Mapping[int, _Call], is_allowed: Callable[[Target], bool]) -> None:
    """Decide on each call, until no process has the filter any more."""
    if sys.platform == "linux":
        poll = select.poll()
        poll.register(listener, select.POLLIN)
        try:
            while not poll.poll()[0][1] & select.POLLHUP:
                with suppress(FileNotFoundError, InterruptedError):  # A signal has ended the call.
                    _decide(listener, calls, is_allowed)
        finally:
            os.close(listener)  # Any further calls fail.


def _decide(
    listener: int, calls: Mapping[int, _Call], is_allowed: Callable[[Target], bool]
) -> None:
    notification = ctypes.create_string_buffer(_NOTIFICATION.size)
    _call("ioctl", listener, _RECEIVE, notification)
    id_, pid, number, *arguments = _NOTIFICATION.unpack(notification.raw)
    try:
        targets = list(_targets(pid, calls[number], arguments))
        code = 0 if all(map(is_allowed, targets)) else errno.EACCES
    except PermissionError:  # The process hides its memory, so the target could be any.
        code = errno.EACCES
    except (OSError, ValueError, OverflowError, struct.error):  # The call fails by itself.
        code = 0
    _call("ioctl", listener, _SEND, _RESPONSE.pack(id_, -code, 0 if code else _CONTINUE))


def _targets(pid: int, call: _Call, arguments: Sequence[int]) -> Iterator[Target]:
    for index in call.paths:
        directory = ctypes.c_int(arguments[index - 1]).value if call.has_directories else -1
        yield _resolved(pid, _read(pid, arguments[index], PATH_BYTES_MAX), directory)
    if sys.platform == "linux" and call is _FCNTL:
        kind, offset = _LOCK.unpack(_read(pid, arguments[2], _LOCK.size))
        if kind == _WRITE_LOCK:
            yield WriteLock(
                Path(f"/proc/{pid}/fd/{arguments[0]}").readlink(), offset, os.getpgid(pid)
            )
    if call is _CONNECT:
        address = _read(pid, arguments[1], min(arguments[2], PATH_BYTES_MAX))
        family, port = int.from_bytes(address[:2], sys.byteorder), int.from_bytes(address[2:4])
        if family == socket.AF_INET:
            yield Server(socket.inet_ntop(family, address[4:8]), port)
        elif family == socket.AF_INET6:
            yield Server(socket.inet_ntop(family, address[8:24]).removeprefix("::ffff:"), port)
        elif sys.platform == "linux" and family == socket.AF_UNIX:
            yield _resolved(pid, address[2:], -1)


def _read(pid: int, address: int, size_bytes: int) -> bytes:
    with Path(f"/proc/{pid}/mem").open("rb", buffering=0) as memory:
        memory.seek(address)
        return memory.read(size_bytes)


def _resolved(pid: int, string: bytes, directory: int) -> Path:
    start = f"/proc/{pid}/cwd" if directory < 0 else f"/proc/{pid}/fd/{directory}"
    return Path(os.path.realpath(Path(start, os.fsdecode(string.partition(b"\0")[0]))))
