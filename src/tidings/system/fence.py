"""Keeps the processes that Tidings starts away from some servers and files, on Linux.

A seccomp filter suspends each call that connects or binds a socket, or may create, change or lock
a file, until a thread of ours has seen its target; see seccomp_unotify(2). The filter belongs to
one thread, and to all processes that descend from it, so Tidings itself is not affected.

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
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from tidings.system.local_ports import is_same_host

CONNECT_TIMEOUT_S = 10

_CONNECT_AS = """
import os, socket, sys
os.setuid(int(sys.argv[1]))
sys.exit(socket.socket(fileno=0).connect_ex(sys.argv[2]))
"""


def connect_as(user_id: int, address: Path | tuple[str, int]) -> socket.socket:
    """Connect to a server, which may ask a Unix socket for its user. Raises OSError."""
    if not isinstance(address, Path):
        return socket.create_connection(address, CONNECT_TIMEOUT_S)
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "blocking connections requires Linux")
    else:  # noqa: RET506 -- so that both branches are type-checked
        server = socket.socket(socket.AF_UNIX)
        if not address.is_absolute():
            code = server.connect_ex(f"\0{str(address)[1:]}")
        elif user_id == os.geteuid():
            code = server.connect_ex(str(address))
        else:
            command = [sys.executable, "-ISc", _CONNECT_AS, str(user_id), str(address)]
            code = subprocess.call(command, stdin=server.fileno())  # noqa: S603 -- our own program
        if code:
            server.close()
            raise OSError(code, os.strerror(code))
        return server


def socket_pair(protocol: str) -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets. The first has the protocol that Linux calls so."""
    if not protocol.startswith("TCP"):
        return socket.socketpair()
    is_ipv6 = protocol == "TCPv6"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.connect(("::ffff:127.0.0.1" if is_ipv6 else "127.0.0.1", listener.getsockname()[1]))
        return client, listener.accept()[0]


class Server(NamedTuple):
    """The target of a connection."""

    ip_address: str
    port: int

    def is_at(self, host: str, port: int) -> bool:
        """Whether it is this port, at any address of a host."""
        return self.port == port and is_same_host(self.ip_address, host)


class Hidden(NamedTuple):
    """The unknown target of a process whose memory we may not read."""

    pid: int


class WriteLock(NamedTuple):
    """An exclusive lock that a process is about to take. The offset is 0 for a whole file."""

    path: Path
    offset: int
    process_group: int


class Overwrite(NamedTuple):
    """A file that a process is about to truncate, delete or rename. Its `Path` target follows."""

    path: Path
    is_header: bool = False
    """Whether it only writes a block at one of `HEADER_OFFSETS`. No `Path` target follows then."""


class Creation(NamedTuple):
    """A folder, a symbolic link or an empty file that a process is about to create."""

    path: Path


class Binding(NamedTuple):
    """A socket that a process is about to bind."""

    port: int
    """0 if the system is to choose, and for a Unix socket."""
    is_tcp: bool
    socket: Path | str = ""
    """The path of a Unix socket; for any other, its name in /proc, such as `socket:[17]`."""


class OtherPort(NamedTuple):
    """The port that a process gets in place of the port that it connects or binds to."""

    port: int


Target = Path | Server | WriteLock | Overwrite | Creation | Hidden | Binding
"""A path is that of a file or a Unix socket. It is resolved, or begins with @ if abstract."""

Interceptor = Callable[[socket.socket, socket.socket], None]
"""Takes over the sockets to a client, and to the server that it believes to be connected to."""

Decision = bool | Interceptor | OtherPort
"""Whether a target is allowed, who gets the connection to it, or which port replaces it."""

HIDDEN_PROCESS = (
    "a process has changed its user, and without the capability SYS_PTRACE the fence cannot see "
    "where it connects to. Give the container --cap-add SYS_PTRACE, or run Tidings as that user"
)

KERNEL_MIN = (5, 8)
"""Earlier kernels do not report that the last process of a filter has ended."""

PATH_BYTES_MAX = 4096

_WRITING = os.O_WRONLY | os.O_RDWR | os.O_TRUNC

_OWN_DESCRIPTORS = re.compile(r"^/(?:dev/(?=fd/|std(?:out|err)$)|proc/(?:thread-)?self/)")
"""These paths have another meaning in each process."""

HEADER_OFFSETS = (4096, 8192)
"""Where DuckDB commits a checkpoint. Writes at all other offsets pass without a delay."""


class _Call(NamedTuple):
    """The positions of a system call's arguments."""

    paths: Sequence[int] = ()
    has_directories: bool = False
    """Whether each path follows the descriptor of a directory."""
    flags: int | None = None
    command: int | None = None
    offset: int | None = None
    follows_links: bool = False
    only_creates: bool = False


_CONNECT, _BIND, _FCNTL = _Call(), _Call(), _Call(command=1)
_OPEN = _Call((0,), flags=1, follows_links=True)
_OPEN_AT = _Call((1,), has_directories=True, flags=2, follows_links=True)
_UNLINK, _UNLINK_AT = _Call((0,)), _Call((1,), has_directories=True)
_TRUNCATE, _FLOCK = _Call((0,), follows_links=True), _Call(flags=1)
_MAKE, _SYMLINK = (_Call((index,), only_creates=True) for index in (0, 1))
_MAKE_AT, _SYMLINK_AT = (_Call((i,), has_directories=True, only_creates=True) for i in (1, 2))
_PWRITE = _Call(offset=3)
_RENAME, _RENAME_AT = _Call((0, 1)), _Call((1, 3), has_directories=True)
_LINK, _LINK_AT = _RENAME, _RENAME_AT
"""A hard link gives a file a new name too, under which it could be written."""


class _Architecture(NamedTuple):
    audit_id: int
    seccomp: int
    calls: Mapping[int, _Call]


_ARCHITECTURES = {
    "x86_64": _Architecture(
        0xC000003E,
        317,
        {42: _CONNECT, 257: _OPEN_AT, 263: _UNLINK_AT, 264: _RENAME_AT, 316: _RENAME_AT}
        | {72: _FCNTL, 2: _OPEN, 87: _UNLINK, 82: _RENAME, 76: _TRUNCATE, 85: _TRUNCATE}
        | {49: _BIND, 73: _FLOCK, 84: _UNLINK, 18: _PWRITE}
        | {83: _MAKE, 133: _MAKE, 258: _MAKE_AT, 259: _MAKE_AT}
        | {86: _LINK, 88: _SYMLINK, 265: _LINK_AT, 266: _SYMLINK_AT},
    ),
    "aarch64": _Architecture(
        0xC00000B7,
        277,
        {203: _CONNECT, 25: _FCNTL, 56: _OPEN_AT, 35: _UNLINK_AT, 38: _RENAME_AT, 276: _RENAME_AT}
        | {45: _TRUNCATE, 200: _BIND, 32: _FLOCK, 68: _PWRITE}
        | {33: _MAKE_AT, 34: _MAKE_AT, 36: _SYMLINK_AT, 37: _LINK_AT},
    ),
}

_UNREADABLE_CALLS = (425, 437)
"""io_uring_setup and openat2 fail as on an older kernel, so programs use the calls that we see."""

# From linux/fcntl.h, linux/filter.h, linux/seccomp.h and linux/prctl.h.
_SET_LOCK, _WRITE_LOCK, _LOCK = 6, 1, struct.Struct("=h6xq")
_NONBLOCKING, _CLOSE_ON_EXEC, _EXCLUSIVE_LOCK = 0o4000, 0o2000000, 2
_LOAD, _IF_EQUAL, _IF_ANY_BIT, _RETURN = 0x20, 0x15, 0x45, 0x06
_NUMBER_OFFSET, _ARCHITECTURE_OFFSET, _ARGUMENTS_OFFSET = 0, 4, 16
_ALLOW, _NOTIFY = (_RETURN, 0, 0, 0x7FFF0000), (_RETURN, 0, 0, 0x7FC00000)
_NOT_IMPLEMENTED = (_RETURN, 0, 0, 0x00050000 | errno.ENOSYS)
_SET_NO_NEW_PRIVILEGES, _SET_FILTER, _NEW_LISTENER, _CONTINUE = 38, 1, 8, 1
_RECEIVE, _SEND, _ADD_FILE = 0xC0502100, 0xC0182101, 0x40182103
_REPLACE_FILE, _NEW_FILE = 1, struct.Struct("=Q4I")
_NOTIFICATION, _RESPONSE = struct.Struct("=QI4xi12x6Q"), struct.Struct("=Q8xiI")


@contextmanager
def fence(decide: Callable[[Target], Decision], *, watches_files: bool) -> Iterator[Executor]:
    """Provide a thread whose child processes get EACCES for a target that is not allowed.

    They cannot gain privileges, as with sudo. `decide` runs in another thread. Without
    `watches_files`, it sees only connections.

    Raises:
        OSError: The system has no such filters.
    """
    architecture = _ARCHITECTURES.get(platform.machine())
    kernel = tuple(map(int, re.findall(r"\d+", platform.release())[:2]))
    if platform.system() != "Linux" or kernel < KERNEL_MIN or not architecture:
        raise OSError(errno.ENOSYS, "it needs Linux 5.8 or later, on x86-64 or ARM64")
    calls = {
        number: call
        for number, call in architecture.calls.items()
        if call is _CONNECT or watches_files
    }
    with ThreadPoolExecutor(1, "tidings fenced") as thread:
        listener = thread.submit(_install, architecture._replace(calls=calls)).result()
        arguments = listener, calls, decide
        threading.Thread(target=_serve, args=arguments, name="tidings fence", daemon=True).start()
        yield thread


def why_unavailable() -> str:
    """Return why this system has no fence; empty if it has one."""
    try:
        with fence(lambda _: True, watches_files=False):
            return ""
    except OSError as error:
        return str(error.strerror)


def blocks_sudo() -> bool:
    """Whether a program behind the fence would need more privileges to change its user."""
    return sys.platform == "linux" and os.geteuid() != 0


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
            bits = _EXCLUSIVE_LOCK if call is _FLOCK else _WRITING | os.O_CREAT
            branch = [load, (_IF_ANY_BIT, 0, 1, bits), _NOTIFY, _ALLOW]
        if call.command is not None:
            load = _LOAD, 0, 0, _ARGUMENTS_OFFSET + 8 * call.command
            branch = [load, (_IF_EQUAL, 0, 1, _SET_LOCK), _NOTIFY, _ALLOW]
        if call.offset is not None:
            load = _LOAD, 0, 0, _ARGUMENTS_OFFSET + 8 * call.offset
            first, second = HEADER_OFFSETS
            branch = [load, (_IF_EQUAL, 1, 0, first), (_IF_EQUAL, 0, 1, second), _NOTIFY, _ALLOW]
        program += [(_IF_EQUAL, 0, len(branch), number), *branch]
    for number in _UNREADABLE_CALLS if _OPEN_AT in architecture.calls.values() else ():
        program += [(_IF_EQUAL, 0, 1, number), _NOT_IMPLEMENTED]
    program.append(_ALLOW)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    _call("prctl", _SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    return _call("syscall", architecture.seccomp, _SET_FILTER, _NEW_LISTENER, header)


def _serve(listener: int, calls: Mapping[int, _Call], decide: Callable[[Target], Decision]) -> None:
    """Decide on each call, until no process has the filter any more."""
    if sys.platform == "linux":
        poll = select.poll()
        poll.register(listener, select.POLLIN)
        try:
            while not poll.poll()[0][1] & select.POLLHUP:
                with suppress(FileNotFoundError, InterruptedError):  # A signal has ended the call.
                    _answer(listener, calls, decide)
        finally:
            os.close(listener)  # Any further calls fail.


def _answer(
    listener: int, calls: Mapping[int, _Call], decide: Callable[[Target], Decision]
) -> None:
    notification = ctypes.create_string_buffer(_NOTIFICATION.size)
    _call("ioctl", listener, _RECEIVE, notification)
    id_, pid, number, *arguments = _NOTIFICATION.unpack(notification.raw)
    targets: list[Target]
    try:
        targets = _inspected(pid, lambda: list(_targets(pid, calls[number], arguments)))
    except PermissionError:
        targets = [Hidden(pid)]
    except OSError, ValueError, OverflowError, struct.error:  # The call fails by itself.
        targets = []
    code, flags = 0, _CONTINUE
    for target in targets:
        if isinstance(decision := decide(target), OtherPort):
            try:
                _inspected(pid, partial(_write_port, pid, arguments[1], decision.port))
            except OSError:
                code, flags = errno.EACCES, 0
        elif decision is not True:
            code, flags = errno.EACCES, 0
        if callable(decision) and calls[number] is _CONNECT and isinstance(target, Path | Server):
            try:
                decision(*_intercept(listener, id_, pid, arguments[0], target))
                code = 0
            except OSError as error:
                code = error.errno or errno.ETIMEDOUT
    _call("ioctl", listener, _SEND, _RESPONSE.pack(id_, -code, flags))


def _intercept(
    listener: int, id_: int, pid: int, descriptor: int, target: Path | Server
) -> tuple[socket.socket, socket.socket]:
    """Replace a process's socket with one that leads to us; see `Interceptor` for the result."""
    flags = int(_inspected(pid, lambda: _fields(pid, f"fdinfo/{descriptor}", "flags"))[0], 8)
    theirs, ours = socket_pair(_inspected(pid, lambda: _protocol(pid, descriptor)))
    with theirs, ExitStack() as unused:
        unused.enter_context(ours)
        server = unused.enter_context(connect_as(int(_fields(pid, "status", "Uid")[1]), target))
        theirs.setblocking(not flags & _NONBLOCKING)
        file = _NEW_FILE.pack(
            id_, _REPLACE_FILE, theirs.fileno(), descriptor, flags & _CLOSE_ON_EXEC
        )
        _call("ioctl", listener, _ADD_FILE, file)
        unused.pop_all()
    return ours, server


def _inspected[T](pid: int, read: Callable[[], T]) -> T:
    """Read a process's files in /proc. Without CAP_SYS_PTRACE, root has to do that as its user."""
    with suppress(PermissionError):
        return read()
    with ExitStack() as stack:
        for function, field in (("setfsgid", "Gid"), ("setfsuid", "Uid")):  # for this thread only
            stack.callback(_call, function, _call(function, int(_fields(pid, "status", field)[1])))
        return read()


def _fields(pid: int, file: str, name: str) -> list[str]:
    text = Path(f"/proc/{pid}/{file}").read_text("utf-8", "replace")
    return text.partition(f"\n{name}:")[2].partition("\n")[0].split()


def _protocol(pid: int, descriptor: int) -> str:
    name = b""
    if sys.platform == "linux":
        name = os.getxattr(f"/proc/{pid}/fd/{descriptor}", "system.sockprotoname")
    return name.decode().strip("\0")


def _targets(pid: int, call: _Call, arguments: Sequence[int]) -> Iterator[Target]:
    yield from _socket_targets(pid, call, arguments)
    for index in call.paths:
        directory = ctypes.c_int(arguments[index - 1]).value if call.has_directories else -1
        name = _read(pid, arguments[index], PATH_BYTES_MAX)
        path = _resolved(pid, name, directory, follows_links=call.follows_links)
        flags = os.O_TRUNC if call.flags is None else arguments[call.flags]
        exists = os.path.lexists(path)
        if call.only_creates or not flags & _WRITING:
            yield from () if exists else [Creation(path)]
            continue
        is_exclusive = flags & os.O_CREAT and flags & os.O_EXCL
        if is_exclusive if exists else (call is _UNLINK or call is _UNLINK_AT):
            continue  # The call fails. Even a reader of DuckDB tries to remove the write-ahead log.
        if flags & os.O_TRUNC:
            yield Overwrite(path)
        yield path
    if call is _PWRITE:
        yield Overwrite(Path(f"/proc/{pid}/fd/{arguments[0]}").readlink(), is_header=True)
    if sys.platform == "linux" and (call is _FCNTL or call is _FLOCK):
        kind, offset = _WRITE_LOCK, 0
        if call is _FCNTL:
            kind, offset = _LOCK.unpack(_read(pid, arguments[2], _LOCK.size))
        if kind == _WRITE_LOCK:
            yield WriteLock(
                Path(f"/proc/{pid}/fd/{arguments[0]}").readlink(), offset, os.getpgid(pid)
            )


def _socket_targets(pid: int, call: _Call, arguments: Sequence[int]) -> Iterator[Target]:
    # A resolver connects datagram sockets, only to sort its results.
    if call is _BIND or (call is _CONNECT and not _protocol(pid, arguments[0]).startswith("UDP")):
        address = _read(pid, arguments[1], min(arguments[2], PATH_BYTES_MAX))
        family, port = int.from_bytes(address[:2], sys.byteorder), int.from_bytes(address[2:4])
        if call is _BIND and family in (socket.AF_INET, socket.AF_INET6):
            name = str(Path(f"/proc/{pid}/fd/{arguments[0]}").readlink())
            yield Binding(port, "TCP" in _protocol(pid, arguments[0]), name)  # Go uses MPTCP.
        elif family == socket.AF_INET:
            yield Server(socket.inet_ntop(family, address[4:8]), port)
        elif family == socket.AF_INET6:
            yield Server(socket.inet_ntop(family, address[8:24]).removeprefix("::ffff:"), port)
        elif sys.platform == "linux" and family == socket.AF_UNIX:
            abstract = Path(f"@{os.fsdecode(address[3:])}".rstrip("\0"))
            path = _resolved(pid, address[2:], -1) if address[2:3].strip(b"\0") else abstract
            yield Binding(0, is_tcp=False, socket=path) if call is _BIND else path


def _read(pid: int, address: int, size_bytes: int) -> bytes:
    with Path(f"/proc/{pid}/mem").open("rb", buffering=0) as memory:
        memory.seek(address)
        return memory.read(size_bytes)


def _write_port(pid: int, socket_address: int, port: int) -> None:
    """Change the argument of a suspended call. The socket stays the same, with all its options."""
    with Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as memory:
        memory.seek(socket_address + 2)
        memory.write(port.to_bytes(2))


def _resolved(pid: int, string: bytes, directory: int, *, follows_links: bool = True) -> Path:
    """Resolve a process's path. Without `follows_links`, a link at its end stays."""
    name = _OWN_DESCRIPTORS.sub(f"/proc/{pid}/", os.fsdecode(string.partition(b"\0")[0]))
    path = Path(f"/proc/{pid}/cwd" if directory < 0 else f"/proc/{pid}/fd/{directory}", name)
    if follows_links or path.name == "..":
        return Path(os.path.realpath(path))
    return Path(os.path.realpath(path.parent), path.name)
