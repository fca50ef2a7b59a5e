"""The headers that frameworks give a record which has failed at orders, partition 2, offset 41."""

from tidings.embedded import NewRecord
from tidings.protocol.batches.records import RecordFields
from tidings.topics.letter_headers import identifying_headers

TIME_MS = 1_700_000_000_000
MESSAGE = b"no stock"
ERROR = b"java.lang.IllegalStateException"
STACK = ERROR + b": no stock\n" + b"\tat com.example.Orders.ship(Orders.java:41)\n" * 40


def spring_place(prefix, topic=b"orders", partition=2):
    return [
        (f"{prefix}topic", topic),
        (f"{prefix}partition", partition.to_bytes(4)),
        (f"{prefix}offset", (41).to_bytes(8)),
        (f"{prefix}timestamp", TIME_MS.to_bytes(8)),
        (f"{prefix}timestamp-type", b"CreateTime"),
    ]


def spring_error(prefix):
    return [(f"{prefix}fqcn", ERROR), (f"{prefix}message", MESSAGE), (f"{prefix}stacktrace", STACK)]


def text_place(prefix, topic=b"orders"):
    return [(f"{prefix}topic", topic), (f"{prefix}partition", b"2"), (f"{prefix}offset", b"41")]


HEADERS = {
    "Spring": [
        *spring_error("kafka_dlt-exception-"),
        *spring_place("kafka_dlt-original-"),
        ("kafka_dlt-original-consumer-group", b"shipping"),
    ],
    "Spring's retry topics": [
        *spring_place("kafka_original-"),
        *spring_error("kafka_exception-"),
        ("retry_topic-original-timestamp", TIME_MS.to_bytes(6)),
        *(("retry_topic-attempts", attempt.to_bytes(4)) for attempt in (2, 3, 4)),
        ("retry_topic-backoff-timestamp", TIME_MS.to_bytes(6)),
    ],
    "Spring Cloud Stream": [*spring_place("x-original-"), *spring_error("x-exception-")],
    "Kafka Connect": [
        *text_place("__connect.errors."),
        ("__connect.errors.stage", b"TASK_PUT"),
        ("__connect.errors.exception.class.name", ERROR),
        ("__connect.errors.exception.message", MESSAGE),
    ],
    "Kafka Streams": [
        ("__streams.errors.exception", ERROR),
        ("__streams.errors.message", MESSAGE),
        ("__streams.errors.stacktrace", STACK),
        *text_place("__streams.errors."),
    ],
    "Quarkus": [
        ("dead-letter-exception-class-name", ERROR),
        ("dead-letter-reason", MESSAGE),
        *text_place("dead-letter-"),
        ("delayed-retry-count", b"2"),
        ("delayed-retry-topic", b"orders_retry_2000"),
    ],
    "Karafka": [*text_place("source_"), ("source_attempts", b"3"), ("source_trace_id", b"7f")],
    "older Karafka": [*text_place("original_"), ("original_consumer_group", b"shipping")],
}


def share_letter(topic, offset, job=None, *, copies=False, group="workers", time_ms=None):
    """Return the letter of a share group for partition 0. Without `job`, it is like Kafka's."""
    facts = {"topic": topic, "partition": 0, "offset": offset, "group": group}
    facts |= {"delivery.count": 1, "message": "Offset rejected by client."}
    headers = [(f"__dlq.errors.{name}", str(fact).encode()) for name, fact in facts.items()]
    if job is not None:
        fields = RecordFields(job.timestamp_ms, job.key, job.value, job.headers)
        headers += identifying_headers(fields)
    if copies:
        return NewRecord(job.value, job.key, [*job.headers, *headers], time_ms)
    return NewRecord(None, None, headers, time_ms)
