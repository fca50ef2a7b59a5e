"""Compiles .proto text with protoc, which comes with grpcio-tools.

protoc writes its errors to the process's standard error, so it runs in a child process. Starting
the child takes 80 ms and compiling a file takes 1 ms, so the child is reused until it has been idle
for `IDLE_S`.
"""

import atexit
import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock, Timer
from typing import Final, NamedTuple

import msgspec

from tidings.errors import Unavailable
from tidings.system.child_process import Channel, ChildExited, connect_to_parent, start_blocking

TIMEOUT_S: Final = 30.0
"""The time limit for one call of `compile_all`."""

IDLE_S: Final = 10.0
"""The idle time after which the child process is stopped."""

FILE_NAME = "schema.proto"
"""The fixed name of every compiled file, so that client-supplied names never become paths."""


class Job(NamedTuple):
    """A file to compile."""

    text: str
    imports: bytes
    """A FileDescriptorSet with all of the file's imports."""


_JOBS: Final = msgspec.msgpack.Decoder(list[Job])
_RESULTS: Final[msgspec.msgpack.Decoder[list[bytes | str]]] = msgspec.msgpack.Decoder()


def compile_all(jobs: Sequence[Job]) -> list[bytes | str]:
    """Compile files, and return a FileDescriptorSet or protoc's errors for each.

    Raises:
        Unavailable: protoc timed out, crashed or could not start. The files may still be valid.
    """
    return _compile_jobs(jobs) if jobs else []


def delegate(compile_jobs: Callable[[Sequence[Job]], list[bytes | str]]) -> None:
    """Replace protoc, in a process that may not write the files that protoc needs."""
    global _compile_jobs  # noqa: PLW0603 -- the restriction applies to the whole process
    _compile_jobs = compile_jobs


class _Compiler:
    """The process that runs protoc."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._child: tuple[subprocess.Popen[bytes], Channel] | None = None
        self._idle: Timer | None = None

    def compile(self, jobs: Sequence[Job]) -> list[bytes | str]:
        with self._lock:
            if self._idle is not None:
                self._idle.cancel()
            try:
                results = self._exchange(jobs)
            except (ChildExited, OSError) as error:
                self._stop()
                reason = str(error) or f"it crashed or timed out after {TIMEOUT_S:g} s"
                raise Unavailable(f"protoc failed: {reason}. Try again later") from error
            self._idle = Timer(IDLE_S, self.stop)
            self._idle.daemon = True
            self._idle.start()
        return results

    def _exchange(self, jobs: Sequence[Job]) -> list[bytes | str]:
        if self._child is None or self._child[0].poll() is not None:
            self._stop()
            self._child = start_blocking(__name__)
        process, channel = self._child
        # Nothing else can interrupt a blocking read.
        deadline = Timer(TIMEOUT_S, process.kill)
        deadline.daemon = True
        deadline.start()
        try:
            channel.send(jobs)
            return channel.receive(_RESULTS)
        finally:
            deadline.cancel()

    def stop(self) -> None:
        """Stop the process. The next job starts a new process."""
        with self._lock:
            self._stop()

    def _stop(self) -> None:
        child, self._child = self._child, None
        if child is not None:
            with suppress(OSError), child[0] as process:
                process.kill()


def _main() -> None:
    channel = connect_to_parent()
    with suppress(ChildExited):
        while True:
            jobs = channel.receive(_JOBS)
            with tempfile.TemporaryDirectory(prefix="tidings-protoc-") as folder:
                results = [_compile(job, Path(folder)) for job in jobs]
            channel.send(results)


def _compile(job: Job, folder: Path) -> bytes | str:
    from grpc_tools import protoc  # noqa: PLC0415 -- only the child needs it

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
_compile_jobs: Callable[[Sequence[Job]], list[bytes | str]] = _compiler.compile
atexit.register(_compiler.stop)

if __name__ == "__main__":
    _main()
