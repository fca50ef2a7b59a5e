"""The child process: carries out what the broker asks, until that closes its end.

`python -m tidings.services.iceberg.worker.process PREFIX SUFFIX`, the two parts around the name of
a file in its address.
"""

import logging
import os
import signal
import sys
from contextlib import suppress
from typing import BinaryIO

import msgspec
import pyarrow as pa

from tidings.services.iceberg.format import Change
from tidings.services.iceberg.worker import frames
from tidings.services.iceberg.worker.maker import Addition, Merger, files_of, without_old
from tidings.services.iceberg.worker.schemas import Schemas
from tidings.services.iceberg.worker.table_io import Places

NICENESS = 10
"""Where cores are scarce, the broker comes first."""

_QUESTIONS: msgspec.msgpack.Decoder[frames.Question] = msgspec.msgpack.Decoder(frames.Question)

logger = logging.getLogger(__name__)


class Worker:
    """Answers the broker."""

    def __init__(self, asked: BinaryIO, answers: BinaryIO, places: Places) -> None:
        self._asked = asked
        self._answers = answers
        self._places = places
        self._schemas = Schemas()
        self._addition: Addition | None = None
        self._merger: Merger | None = None

    def run(self) -> None:
        """Answer until the broker has gone."""
        with suppress(EOFError, BrokenPipeError):
            while True:
                question = self._next()
                try:
                    answer: frames.Answer = frames.Done(self._answer(question))
                except (EOFError, BrokenPipeError):
                    raise
                except Exception as error:
                    logger.exception("a table could not be made")
                    answer = frames.Failed(f"{type(error).__name__}: {error}")
                self.say(answer)

    def _next(self) -> frames.Question:
        (size,) = frames.LENGTH.unpack(self._read(frames.LENGTH.size))
        return _QUESTIONS.decode(self._read(size))

    def _read(self, size: int) -> bytes:
        data = self._asked.read(size)
        if len(data) < size:
            raise EOFError
        return data

    def say(self, answer: frames.Answer) -> None:
        """Send a message to the broker."""
        self._answers.write(frames.encode(answer))
        self._answers.flush()

    def _file(self, name: str) -> bytes:
        self.say(frames.Read(name))
        answer = self._next()
        assert isinstance(answer, frames.File), "the broker sends what was asked for"
        if answer.data is None:
            raise FileNotFoundError(name)
        return answer.data

    def _answer(self, question: frames.Question) -> object:
        match question:
            case frames.Learn(batches):
                self._schemas.learn(batches)
                return None
            case frames.Begin(topic, topic_id, base):
                self._addition = Addition(
                    topic, topic_id, base, self._schemas, places=self._places, read=self._file
                )
                return None
            case frames.Add(batches):
                return self._current().add(batches)
            case frames.Close(names):
                return self._current().close(names)
            case frames.Append(base, names, offsets, now_ms):
                return self._current().onto(base, names, offsets, now_ms)
            case frames.Merge(base, names):
                self._merger = Merger(base, names, self._places, self._file)
                return self._merger.files
            case frames.Replace(base, names, now_ms):
                assert self._merger is not None, "files were merged"
                change: Change | None = self._merger.onto(base, names, now_ms)
                return change
            case frames.Drop(base, names, before_ms, now_ms):
                return without_old(base, names, before_ms, now_ms, (self._places, self._file))
            case frames.FilesOf(base):
                return files_of(base, self._places, self._file)
            case frames.File():
                raise AssertionError("nobody asked for a file")

    def _current(self) -> Addition:
        assert self._addition is not None, "rows were begun"
        return self._addition


class _ToBroker(logging.Handler):
    """Lets the broker log what is logged here."""

    def __init__(self, worker: Worker) -> None:
        super().__init__(logging.WARNING)
        self._worker = worker

    def emit(self, record: logging.LogRecord) -> None:
        self._worker.say(frames.Said(record.levelno, self.format(record)))


def main() -> None:
    """Be the child process."""
    # A terminal sends Ctrl-C to the broker and to this process; the broker decides what it means.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    if hasattr(os, "nice"):
        os.nice(NICENESS)
    # What a library prints must not get between the answers.
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    pa.set_cpu_count(1)
    worker = Worker(sys.stdin.buffer, answers, Places(*sys.argv[1:3]))
    logging.getLogger().addHandler(_ToBroker(worker))
    worker.run()


if __name__ == "__main__":
    main()
