"""The child process, which executes the broker's requests until the broker exits.

Its arguments are the prefix and suffix of file addresses.
"""

import logging
import sys
from collections.abc import Sequence
from contextlib import suppress

import msgspec
import pyarrow as pa

from tidings.data.columns.registered.schemas import Schemas, apply_records
from tidings.data.schemas.catalog import Catalog
from tidings.errors import InvalidRequest, Unavailable
from tidings.services.iceberg.addresses import Addresses
from tidings.services.iceberg.format import Names, RebuildRefused, StoredBatch
from tidings.services.iceberg.worker import messages
from tidings.services.iceberg.worker.append import Addition
from tidings.services.iceberg.worker.metadata import Metadata
from tidings.services.iceberg.worker.rebuild import Rebuild
from tidings.services.iceberg.worker.rows import rows_of
from tidings.services.iceberg.worker.snapshots import raw_rows
from tidings.services.iceberg.worker.table_io import Store
from tidings.services.iceberg.worker.upkeep import Merger, files_of, without_old
from tidings.services.iceberg.worker.widening import Widening
from tidings.system import extras
from tidings.system.child_process import Channel, ChildExited, connect_to_parent

NICENESS = 10
"""Lowers the worker's CPU priority, so that the broker comes first under load."""

_REQUESTS: msgspec.msgpack.Decoder[messages.WorkerRequest] = msgspec.msgpack.Decoder(
    messages.WorkerRequest
)

logger = logging.getLogger(__name__)


class Worker:
    """Handles the broker's requests."""

    def __init__(self, channel: Channel, addresses: Addresses) -> None:
        self._channel = channel
        self._store = Store(addresses, self._read_file)
        self._catalog = Catalog()
        self._schemas = Schemas(lambda: self._catalog, keeps_former_names=False)
        self._job: Addition | Merger | Rebuild | None = None
        # At most one for each table, by topic id.
        self._widenings: dict[bytes, Widening] = {}

    def run(self) -> None:
        """Handle requests until the broker exits."""
        with suppress(ChildExited):
            while True:
                self._channel.send(self._respond(self._channel.receive(_REQUESTS)))

    def _respond(self, request: messages.WorkerRequest) -> messages.Done | messages.Failed:
        try:
            extras.TABLES.require("Writing Iceberg tables")
            return messages.Done(self._execute(request))
        except ChildExited:
            raise
        except RebuildRefused as error:
            return messages.Failed(str(error), is_refusal=True)
        except (InvalidRequest, Unavailable) as error:
            return messages.Failed(str(error))
        except Exception as error:
            logger.exception("the table worker failed")
            return messages.Failed(f"{type(error).__name__}: {error}")

    def _read_file(self, name: str) -> bytes:
        self._channel.send(messages.Read(name))
        response = self._channel.receive(_REQUESTS)
        assert isinstance(response, messages.File), "the broker sends the requested file"
        if response.data is None:
            raise FileNotFoundError(name)
        return response.data

    def _learn(self, batches: Sequence[StoredBatch]) -> None:
        if not extras.REGISTRY.is_installed():
            logger.warning("%s", extras.REGISTRY.missing_message("Decoding values for tables"))
            return
        apply_records(self._catalog, (rows for _, rows in rows_of(batches)))
        self._schemas = Schemas(lambda: self._catalog, keeps_former_names=False)

    def _execute(self, request: messages.WorkerRequest) -> object:
        match request, self._job:
            case messages.ApplySchemas(batches), _:
                self._learn(batches)
            case messages.Begin(topic, base), _:
                self._job = Addition(topic, base, self._schemas, self._store)
            case messages.Add(batches), Addition() as addition:
                return addition.add(batches)
            case messages.Close(names), Addition() as addition:
                return addition.close(names)
            case messages.Append(base, names, offsets, now_ms), Addition() as addition:
                return addition.onto(base, names, offsets, now_ms)
            case messages.Merge(base, names), _:
                self._job = Merger(base, names, self._store)
                return self._job.files
            case messages.BeginRebuild(topic, base), _:
                self._job = Rebuild(topic, base, self._schemas, self._store)
            case messages.RewriteFile(names), Rebuild() as rebuild:
                return rebuild.next_file(names)
            case messages.Replace(base, names, now_ms), (Merger() | Rebuild()) as job:
                return job.onto(base, names, now_ms)
            case messages.NarrowFields(), Addition() as addition:
                return addition.narrow_fields
            case _:
                return self._execute_beside_job(request)
        return None

    def _execute_beside_job(self, request: messages.WorkerRequest) -> object:
        """Execute a request that leaves the current job as it is."""
        match request:
            case messages.BeginWidening(topic, base, needs):
                widening = Widening(topic, base, needs, self._schemas, self._store)
                self._widenings[topic.topic_id] = widening
            case messages.WideningStep(topic_id, names):
                return self._widening(topic_id).step(names)
            case messages.EndWidening(topic_id, base, names, now_ms):
                change = self._widening(topic_id).onto(base, names, now_ms)
                del self._widenings[topic_id]
                return change
            case messages.RawRows(base):
                return raw_rows(Metadata.decode(base), self._store.open("", Names("", 0)))
            case messages.Drop(base, names, before_ms, now_ms):
                return without_old(base, names, before_ms, now_ms, self._store)
            case messages.FilesOf(base):
                return files_of(base, self._store)
            case _:
                raise AssertionError(f"{type(request).__name__} is out of order")
        return None

    def _widening(self, topic_id: bytes) -> Widening:
        if topic_id not in self._widenings:
            raise Unavailable("the table worker process has restarted during a widening")
        return self._widenings[topic_id]


class _ToBroker(logging.Handler):
    """Forwards log records to the broker."""

    def __init__(self, channel: Channel) -> None:
        super().__init__()
        self._channel = channel

    def emit(self, record: logging.LogRecord) -> None:
        self._channel.send(messages.LogRecord(record.levelno, self.format(record)))


def main() -> None:
    """Run the child process."""
    channel = connect_to_parent(niceness=NICENESS)
    pa.set_cpu_count(1)
    logging.getLogger().addHandler(_ToBroker(channel))
    logging.getLogger("tidings").setLevel(logging.INFO)
    Worker(channel, Addresses(*sys.argv[1:3])).run()


if __name__ == "__main__":
    main()
