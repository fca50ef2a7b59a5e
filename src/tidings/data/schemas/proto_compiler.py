"""Compiles .proto text with protoc, which comes with grpcio-tools.

protoc writes its errors to the process's standard error. So it runs in another process. That takes
80 ms to start and a file about one, so it stays for a while.
"""

import atexit
import os
import struct
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from threading import Lock, Timer
from typing import IO, Final, NamedTuple

import msgspec

PATIENCE_S: Final = 30.0
"""How long some files may take."""

IDLE_S: Final = 10.0
"""After how long without work the process ends."""

END_PATIENCE_S: Final = 5.0
"""How long it may take to end, for which it removes its folder."""

_LENGTH: Final = struct.Struct("<I")
"""Before each message between the processes."""

FILE_NAME = "schema.proto"
"""The name of every compiled file: no part of a client's name becomes a path."""


class Job(NamedTuple):
    """A file to compile."""

    text: str
    imports: bytes
    """A FileDescriptorSet with everything that it imports."""


def compile_all(jobs: Sequence[Job]) -> list[bytes | str]:
    """Return for each file a FileDescriptorSet, or the errors of protoc.

    Raises:
        TimeoutError: It took too long.
    """
    return _compiler.compile(jobs) if jobs else []


class _Compiler:
    """The process with protoc, which ends when it has had no work for a while."""

    def __init__(self) -> None:
        self._using = Lock()
        self._process: subprocess.Popen[bytes] | None = None
        self._idle: Timer | None = None

    def compile(self, jobs: Sequence[Job]) -> list[bytes | str]:
        with self._using:
            if self._idle is not None:
                self._idle.cancel()
            if self._process is None or self._process.poll() is not None:
                self._process = _start()
            process = self._process
            assert process.stdin is not None, "it has pipes"
            assert process.stdout is not None, "it has pipes"
            # The process has no other way to end a read that takes too long.
            limit = Timer(PATIENCE_S, process.kill)
            limit.daemon = True
            limit.start()
            try:
                _send(process.stdin, msgspec.msgpack.encode(jobs))
                found = _receive(process.stdout)
            except OSError:
                found = None
            finally:
                limit.cancel()
            if found is None:
                self._end()
                raise TimeoutError(f"protoc did not end in {PATIENCE_S:g} s, or failed")
            self._idle = Timer(IDLE_S, self.end)
            self._idle.daemon = True
            self._idle.start()
        results = msgspec.msgpack.decode(found)
        assert isinstance(results, list), "this is what `_main` writes"
        return results

    def end(self) -> None:
        """End the process; the next job starts another one."""
        with self._using:
            self._end()

    def _end(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            try:
                # It ends with its input.
                process.communicate(timeout=END_PATIENCE_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.communicate()


def _start() -> subprocess.Popen[bytes]:
    # By its path it starts without the rest of Tidings. -P: the folder here has names of packages.
    return subprocess.Popen(  # noqa: S603 -- our own module
        [sys.executable, "-P", __file__],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )


def _send(stream: IO[bytes], data: bytes) -> None:
    stream.write(_LENGTH.pack(len(data)) + data)
    stream.flush()


def _receive(stream: IO[bytes]) -> bytes | None:
    """Return the next message; None if there is none, or not all of it."""
    head = stream.read(_LENGTH.size)
    if len(head) < _LENGTH.size:
        return None
    (length,) = _LENGTH.unpack(head)
    data = stream.read(length)
    return data if len(data) == length else None


def _main() -> None:
    """Compile the files on standard input, until it ends."""
    with tempfile.TemporaryDirectory(prefix="tidings-protoc-") as folder:
        while (data := _receive(sys.stdin.buffer)) is not None:
            jobs = msgspec.msgpack.decode(data, type=list[Job])
            found = [_compile(job, Path(folder)) for job in jobs]
            _send(sys.stdout.buffer, msgspec.msgpack.encode(found))


def _compile(job: Job, folder: Path) -> bytes | str:
    from grpc_tools import protoc  # noqa: PLC0415 -- only the process of its own needs it

    source, imports, result = (folder / name for name in (FILE_NAME, "imports", "result"))
    source.write_text(job.text, "utf-8")
    imports.write_bytes(job.imports)
    with tempfile.TemporaryFile() as errors:
        standard_error = os.dup(2)
        os.dup2(errors.fileno(), 2)
        try:
            status = protoc.main(
                [
                    "protoc",
                    f"--proto_path={folder}",
                    f"--descriptor_set_in={imports}",
                    f"--descriptor_set_out={result}",
                    FILE_NAME,
                ]
            )
        finally:
            os.dup2(standard_error, 2)
            os.close(standard_error)
        if status == 0:
            return result.read_bytes()
        errors.seek(0)
        return errors.read().decode(errors="replace").strip()


_compiler = _Compiler()
atexit.register(_compiler.end)

if __name__ == "__main__":
    _main()
