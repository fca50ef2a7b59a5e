"""The child process: carries out what the broker asks, until that closes its end.

`python -m tidings.services.iceberg.worker.process PREFIX SUFFIX`, the two parts around the name of
a file in its address.
"""

import logging
import sys
from contextlib import suppress

import msgspec
import pyarrow as pa

from tidings.child_process import Channel, ChildExited, connect_to_parent
from tidings.errors import Unavailable
from tidings.services.iceberg.addresses import Addresses
from tidings.services.iceberg.format import Change
from tidings.services.iceberg.worker import frames
from tidings.services.iceberg.worker.maker import Addition, Merger, files_of, without_old
from tidings.services.iceberg.worker.schemas import Schemas

NICENESS = 10
"""Where cores are scarce, the broker comes first."""

_QUESTIONS: msgspec.msgpack.Decoder[frames.Question] = msgspec.msgpack.Decoder(frames.Question)

logger = logging.getLogger(__name__)


class Worker:
    """Answers the broker."""

    def __init__(self, channel: Channel, places: Addresses) -> None:
        self._channel = channel
        self._places = places
        self._schemas = Schemas()
        self._addition: Addition | None = None
        self._merger: Merger | None = None

    def run(self) -> None:
        """Answer until the broker has gone."""
        with suppress(ChildExited):
            while True:
                question = self._channel.receive(_QUESTIONS)
                try:
                    answer: frames.Answer = frames.Done(self._answer(question))
                except ChildExited:
                    raise
                except Unavailable as error:
                    answer = frames.Failed(str(error))
                except Exception as error:
                    logger.exception("a table could not be made")
                    answer = frames.Failed(f"{type(error).__name__}: {error}")
                self._channel.send(answer)

    def _file(self, name: str) -> bytes:
        self._channel.send(frames.Read(name))
        answer = self._channel.receive(_QUESTIONS)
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

    def __init__(self, channel: Channel) -> None:
        super().__init__(logging.WARNING)
        self._channel = channel

    def emit(self, record: logging.LogRecord) -> None:
        self._channel.send(frames.Said(record.levelno, self.format(record)))


def main() -> None:
    """Be the child process."""
    channel = connect_to_parent(niceness=NICENESS)
    pa.set_cpu_count(1)
    worker = Worker(channel, Addresses(*sys.argv[1:3]))
    logging.getLogger().addHandler(_ToBroker(channel))
    worker.run()


if __name__ == "__main__":
    main()
