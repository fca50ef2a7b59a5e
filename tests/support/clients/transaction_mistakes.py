"""Invalid transactional requests, and the error that a broker returns for each.

Clients hide most of these errors, or never send such requests. `KAFKA` has the responses of Apache
Kafka 4.2, which tests/programs/comparisons/transactions.py verifies.
"""

import socket
import struct
import time
from collections.abc import Callable
from typing import Any, Final

from kio.schema.errors import ErrorCode

from tests.support.kafka.kio_codec import entity_reader
from tidings.protocol.batches.record_batch import TRANSACTIONAL, Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import request_class, response_class

WAIT_TIMEOUT_S: Final = 30.0

RETRIABLE_CODES: Final = (3, 6, 14, 15, 16, 19, 51)
"""Retriable error codes."""

TIMEOUT_MS: Final = 60_000

_REQUEST_HEADER = struct.Struct(">hhih")


class Producer:
    """A transactional producer that sends any request, valid or not."""

    def __init__(self, address: str, name: str, topic: str) -> None:
        host, _, port = address.rpartition(":")
        self._socket = socket.create_connection((host, int(port)), WAIT_TIMEOUT_S)
        self.name = name
        self.topic = topic
        self.id_and_epoch = (-1, -1)
        self.sequence = 0

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def request(self, module: str, version: int, **values: Any) -> Any:
        """Send a request, and return the response."""
        request, response = request_class(module, version), response_class(module, version)
        header = _REQUEST_HEADER.pack(request.__api_key__, version, 0, -1)
        frame = header + b"\0" * request.__flexible__ + encode(request, values)
        self._socket.sendall(len(frame).to_bytes(4, "big") + frame)
        data = self._receive(int.from_bytes(self._receive(4), "big"))
        # Skip the correlation id and, in flexible versions, the empty tagged fields.
        return entity_reader(response)(data, 4 + response.__flexible__)[0]

    def _receive(self, size_bytes: int) -> bytes:
        data = b""
        while len(data) < size_bytes:
            chunk = self._socket.recv(size_bytes - len(data))
            assert chunk, "the broker closed the connection"
            data += chunk
        return data

    def create_topic(self) -> None:
        """Create the producer's topic, and wait until it and the coordinators are available."""
        topic = {"name": self.topic, "num_partitions": 1, "replication_factor": 1}
        self.request("create_topics", 5, topics=[topic], timeout=10_000)
        retry(lambda: self.produce(version=9, transactional=False))
        # Kafka creates a coordinator's internal topic on the first lookup.
        for kind, key in enumerate((f"{self.name}-group", self.name)):
            retry(lambda kind=kind, key=key: self._find_coordinator(kind, key))

    def _find_coordinator(self, kind: int, key: str) -> int:
        return int(self.request("find_coordinator", 3, key=key, key_type=kind).error_code)

    def init(self, version: int = 4, **values: Any) -> int:
        """Call InitProducerId, and store the producer id and epoch."""
        defaults = {"transactional_id": self.name, "transaction_timeout": TIMEOUT_MS}
        response = self.request("init_producer_id", version, **{**defaults, **values})
        if response.error_code is ErrorCode.none:
            self.id_and_epoch, self.sequence = (response.producer_id, response.producer_epoch), 0
        return int(response.error_code)

    def add(self, *topics: str, version: int = 3) -> list[int]:
        """Send AddPartitionsToTxn for partition 0 of `topics`, or of the producer's topic."""
        response = self.request(
            "add_partitions_to_txn",
            version,
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id_and_epoch[0],
            v3_and_below_producer_epoch=self.id_and_epoch[1],
            v3_and_below_topics=[
                {"name": topic, "partitions": [0]} for topic in topics or [self.topic]
            ],
        )
        codes = {
            topic.name: int(topic.results_by_partition[0].partition_error_code)
            for topic in response.results_by_topic_v3_and_below
        }
        return [codes[topic] for topic in topics or [self.topic]]

    def produce(
        self, version: int = 12, *, transactional: bool = True, name: str | None = ""
    ) -> int:
        """Produce one record. `name` overrides the request's transactional id."""
        stamp = (*self.id_and_epoch, self.sequence) if self.id_and_epoch[0] >= 0 else (-1, -1, -1)
        record = RecordFields(1, None, b"x", ())
        flags = TRANSACTIONAL if transactional else 0
        data = encode_batch([record], Compression.NONE, stamp, flags)
        response = self.request(
            "produce",
            version,
            transactional_id=(self.name if transactional else None) if name == "" else name,
            acks=-1,
            timeout=5000,
            topic_data=[{"name": self.topic, "partition_data": [{"index": 0, "records": data}]}],
        )
        code = int(response.responses[0].partition_responses[0].error_code)
        self.sequence += code == 0
        return code

    def add_offsets(self, version: int = 3) -> int:
        """Send AddOffsetsToTxn."""
        response = self._in_transaction(
            "add_offsets_to_txn", version, group_id=f"{self.name}-group"
        )
        return int(response.error_code)

    def commit_offsets(self, version: int, **values: Any) -> int:
        """Send TxnOffsetCommit."""
        partition = {"partition_index": 0, "committed_offset": 1}
        topics = [{"name": self.topic, "partitions": [partition]}]
        group = f"{self.name}-group"
        response = self._in_transaction(
            "txn_offset_commit", version, **{"group_id": group, "topics": topics, **values}
        )
        return int(response.topics[0].partitions[0].error_code)

    def end(self, version: int = 5, *, commit: bool = True) -> int:
        """Send EndTxn."""
        response = self._in_transaction("end_txn", version, committed=commit)
        if response.error_code is ErrorCode.none and version >= 5:
            self.id_and_epoch, self.sequence = (response.producer_id, response.producer_epoch), 0
        return int(response.error_code)

    def completion_code(self) -> int:
        """Return a retriable code while Kafka is still completing the transaction."""
        response = self.request("describe_transactions", 0, transactional_ids=[self.name])
        state = response.transaction_states[0].transaction_state
        return RETRIABLE_CODES[0] if state.startswith("Prepare") else 0

    def _in_transaction(self, module: str, version: int, **values: Any) -> Any:
        identity = {"producer_id": self.id_and_epoch[0], "producer_epoch": self.id_and_epoch[1]}
        return self.request(module, version, transactional_id=self.name, **identity, **values)


def retry(request: Callable[[], Any]) -> Any:
    """Retry until the response is not a retriable error, or until a timeout."""
    end_s = time.perf_counter() + 5.0
    while True:
        code = request()
        codes = code if isinstance(code, list) else [code]
        if (
            not any(error_code in RETRIABLE_CODES for error_code in codes)
            or time.perf_counter() > end_s
        ):
            return code
        time.sleep(0.05)


def _invalid_init(producer: Producer) -> list[Any]:
    """InitProducerId with invalid arguments and stale epochs."""
    codes = [
        producer.init(transactional_id=""),
        producer.init(transaction_timeout=0),
        producer.init(transaction_timeout=3_600_000),
        producer.init(producer_id=5),
        retry(producer.init),
    ]
    pid, epoch = producer.id_and_epoch
    codes.append(retry(lambda: producer.init(producer_id=pid + 1000, producer_epoch=epoch)))
    codes.append(retry(lambda: producer.init(producer_id=pid, producer_epoch=epoch + 5)))
    codes.append(retry(lambda: producer.init(producer_id=pid, producer_epoch=epoch)))
    # Retry as if the response was lost. After another epoch bump, the same request is stale.
    codes.append(retry(lambda: producer.init(producer_id=pid, producer_epoch=epoch)))
    retry(producer.init)
    codes.append(retry(lambda: producer.init(3, producer_id=pid, producer_epoch=epoch)))
    codes.append(retry(lambda: producer.init(4, producer_id=pid, producer_epoch=epoch)))
    return codes


def _unknown_transactional_id(producer: Producer) -> list[Any]:
    """Requests with an unregistered transactional id."""
    producer.id_and_epoch = (987_654, 0)
    return [
        retry(producer.add),
        retry(producer.add_offsets),
        retry(lambda: producer.end(3)),
        retry(lambda: producer.end(5)),
        retry(lambda: producer.commit_offsets(3)),
        retry(lambda: producer.commit_offsets(5)),
        retry(lambda: producer.produce(11)),
        retry(lambda: producer.produce(12)),
    ]


def _wrong_producer_id(producer: Producer) -> list[Any]:
    """Requests whose producer id does not belong to the transactional id."""
    retry(producer.init)
    producer.id_and_epoch = (producer.id_and_epoch[0] + 1000, producer.id_and_epoch[1])
    return [
        retry(producer.add),
        retry(producer.add_offsets),
        retry(lambda: producer.end(3)),
        retry(lambda: producer.end(5)),
    ]


def _fenced(producer: Producer) -> list[Any]:
    """Another producer takes over in the middle of a transaction."""
    retry(producer.init)
    retry(producer.produce)
    old = producer.id_and_epoch
    retry(producer.init)
    producer.id_and_epoch, producer.sequence = old, 1
    return [
        retry(producer.produce),
        retry(lambda: producer.produce(11)),
        retry(lambda: producer.add(version=1)),
        retry(lambda: producer.add(version=3)),
        retry(lambda: producer.add_offsets(1)),
        retry(lambda: producer.add_offsets(3)),
        retry(lambda: producer.end(1)),
        retry(lambda: producer.end(3)),
        retry(lambda: producer.commit_offsets(5)),
    ]


def _end_txn_v3(producer: Producer) -> list[Any]:
    """EndTxn v3, which keeps the producer epoch."""
    retry(producer.init)
    codes = [retry(lambda: producer.end(3)), retry(lambda: producer.end(3, commit=False))]
    retry(producer.add)
    codes.append(retry(lambda: producer.produce(9)))
    codes += [retry(lambda: producer.end(3)) for _ in range(2)]
    codes.append(retry(lambda: producer.end(3, commit=False)))
    retry(producer.add)
    codes += [retry(lambda: producer.end(3, commit=False)) for _ in range(2)]
    codes.append(retry(lambda: producer.end(3)))
    return codes


def _end_txn_v5(producer: Producer) -> list[Any]:
    """EndTxn v5, which bumps the producer epoch."""
    retry(producer.init)
    codes = [retry(producer.end), retry(lambda: producer.end(commit=False))]
    codes.append(retry(producer.produce))
    before = producer.id_and_epoch
    codes.append(retry(producer.end))
    producer.id_and_epoch = before
    codes.append(retry(producer.end))
    producer.id_and_epoch = before
    codes.append(retry(lambda: producer.end(commit=False)))
    retry(producer.init)
    retry(producer.produce)
    before = producer.id_and_epoch
    codes.append(retry(lambda: producer.end(commit=False)))
    producer.id_and_epoch = before
    codes.append(retry(lambda: producer.end(commit=False)))
    return codes


def _partition_not_added(producer: Producer) -> list[Any]:
    """Produce requests without AddPartitionsToTxn or without the transactional id."""
    retry(producer.init)
    codes = [
        retry(lambda: producer.produce(9)),
        retry(lambda: producer.produce(11)),
        retry(lambda: producer.produce(12, name=None)),
    ]
    retry(producer.produce)
    codes.append(retry(lambda: producer.produce(9, transactional=False)))
    codes.append(retry(producer.end))
    codes.append(producer.add("no-such-topic", producer.topic))
    return codes


def _out_of_order_batch(producer: Producer) -> list[Any]:
    """The second batch of a transaction arrives before the first."""
    retry(producer.init)
    producer.sequence = 1
    codes = [retry(producer.produce)]
    producer.sequence = 0
    return [*codes, retry(producer.produce), retry(producer.end)]


def _group_not_added(producer: Producer) -> list[Any]:
    """TxnOffsetCommit before v5, without AddOffsetsToTxn in the same transaction."""
    retry(producer.init)
    codes = [retry(lambda: producer.commit_offsets(3)), retry(lambda: producer.commit_offsets(4))]
    codes.append(retry(producer.add_offsets))
    codes += [retry(lambda: producer.commit_offsets(3)), retry(lambda: producer.end(3))]
    retry(producer.completion_code)
    codes.append(retry(lambda: producer.commit_offsets(3)))
    return codes


def _invalid_ids(producer: Producer) -> list[Any]:
    """Invalid producer ids and epochs, and a missing transactional id."""
    retry(producer.init)
    producer_id, epoch = producer.id_and_epoch
    codes = []
    for producer.id_and_epoch in ((-1, -1), (producer_id, -1), (producer_id, 32767), (-5, epoch)):
        codes += [retry(producer.add), retry(producer.end), retry(lambda: producer.end(3))]
    producer.id_and_epoch, producer.name = (producer_id, epoch), ""
    return [*codes, retry(producer.add), retry(producer.add_offsets), retry(producer.end)]


def _unknown_member(producer: Producer) -> list[Any]:
    """Offset commits from an unknown member."""
    retry(producer.init)
    member = {"generation_id_or_member_epoch": 3, "member_id": "nobody"}
    return [
        retry(lambda: producer.commit_offsets(5, **member)),
        retry(lambda: producer.commit_offsets(5, generation_id_or_member_epoch=3)),
        retry(lambda: producer.commit_offsets(5)),
        retry(producer.end),
        retry(lambda: producer.commit_offsets(5, **member)),
    ]


def _admin_requests(producer: Producer) -> list[Any]:
    """DescribeTransactions, ListTransactions and DescribeProducers with unknown arguments."""
    described = producer.request("describe_transactions", 0, transactional_ids=["nobody-has-it"])
    filters = {"state_filters": ["Ongoing", "Nonsense"], "producer_id_filters": []}
    listed = producer.request("list_transactions", 1, duration_filter=-1, **filters)
    topics = [{"name": producer.topic, "partition_indexes": [0, 9]}]
    producers = producer.request("describe_producers", 0, topics=topics)
    return [
        int(described.transaction_states[0].error_code),
        list(listed.unknown_state_filters),
        [int(partition.error_code) for partition in producers.topics[0].partitions],
    ]


KAFKA: Final[dict[str, list[Any]]] = {
    "registering": [42, 50, 50, 42, 0, 90, 90, 0, 0, 47, 90],
    "strangers": [[49], 49, 49, 49, 49, 49, 49, 49],
    "wrong-id": [[49], 49, 49, 49],
    "fenced": [47, 47, [47], [90], 47, 90, 47, 90, 47],
    "ending-old": [48, 48, 0, 0, 0, 48, 0, 0, 48],
    "ending-new": [48, 0, 0, 0, 0, 48, 0, 0],
    "not-added": [48, 120, 53, 48, 0, [3, 55]],
    "too-early": [45, 0, 0],
    "late-offsets": [48, 120, 0, 0, 0, 48],
    "nobody": [[49], 49, 49, [90], 90, 90, [90], 90, 90, [49], 49, 49, [42], 42, 42],
    "groups": [22, 22, 0, 0, 25],
    "tools": [105, ["Nonsense"], [0, 3]],
}
"""The responses of Apache Kafka 4.2.0, in request order."""

SCENARIOS: dict[str, Callable[[Producer], list[Any]]] = {
    "registering": _invalid_init,
    "strangers": _unknown_transactional_id,
    "wrong-id": _wrong_producer_id,
    "fenced": _fenced,
    "ending-old": _end_txn_v3,
    "ending-new": _end_txn_v5,
    "not-added": _partition_not_added,
    "too-early": _out_of_order_batch,
    "late-offsets": _group_not_added,
    "nobody": _invalid_ids,
    "groups": _unknown_member,
    "tools": _admin_requests,
}


def run_invalid_requests(address: str, prefix: str) -> dict[str, list[Any]]:
    """Run all scenarios on a broker; return its error codes by scenario."""
    codes = {}
    for name, scenario in SCENARIOS.items():
        producer = Producer(address, f"{prefix}-{name}", f"{prefix}-{name}")
        try:
            producer.create_topic()
            codes[name] = scenario(producer)
        finally:
            producer.close()
    return codes
