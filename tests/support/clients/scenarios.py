"""The scenarios that client programs run, and their expected results.

A client program has two commands:

    PROGRAM run HOST:PORT PREFIX SCENARIO…     runs scenarios; the topic is PREFIX-SCENARIO
    PROGRAM member HOST:PORT TOPIC GROUP       runs a group member until stdin closes

`run` prints one line of JSON per scenario: {"scenario": …} with "observed", "error", or
"unsupported" (a reason). `member` prints {"assigned": [partitions]} after each rebalance, {"read":
[values]} for records that it has consumed and committed, and {"left": true} at the end.

Records are k0:v0 to k9:v9, one second apart from 1,000,000 ms on. Errors are Kafka's error codes.
The results in `EXPECTED` are those of Apache Kafka 4.2.
"""

from tidings.types import Json

_ALL = [f"v{number}" for number in range(10)]

_PRODUCED: Json = {"offsets": list(range(10)), "read": _ALL}

EXPECTED: dict[str, Json] = {
    "produce-none": _PRODUCED,
    "produce-gzip": _PRODUCED,
    "produce-snappy": _PRODUCED,
    "produce-lz4": _PRODUCED,
    "produce-zstd": _PRODUCED,
    # No key; a tombstone; empty key and value, with two headers of one name.
    "records": {
        "records": [
            {"key": None, "value": "no key", "timestamp": 1234567, "headers": []},
            {"key": "gone", "value": None, "timestamp": 1234567, "headers": []},
            {"key": "", "value": "", "timestamp": 1234567, "headers": [["h", "1"], ["h", "2"]]},
        ]
    },
    "earliest": {"read": _ALL},
    "offset": {"read": ["v7", "v8", "v9"]},
    # One record is produced after the client seeks to the end.
    "latest": {"end": 10, "read": ["new"]},
    # The offsets for 0, 1,002,500, 1,009,000 and 9,999,999 ms, and the first value after seeking to
    # the second timestamp.
    "timestamp": {"offsets": [0, 3, 9, None], "first": "v3"},
    # Ten sequential requests from an idempotent producer. Some tests add a proxy that cuts
    # connections before the response.
    "idempotent": {"read": _ALL, "end": 10},
    # Three single-record transactions: committed, aborted, committed. Then a second producer takes
    # over the transactional id, which must fence the first.
    "transactions": {"committed": ["v0", "v2"], "all": ["v0", "v1", "v2"], "fenced": True},
    # Create 3 partitions; repeat; use an invalid name; request 3 replicas; grow to 5; shrink to 4;
    # delete; delete again.
    "admin-topics": {
        "created": 3,
        "again": 36,
        "invalid": 17,
        "copies": 38,
        "grown": 5,
        "shrunk": 37,
        "missing": 3,
    },
    # Read retention.ms with the broker default of -1; set it to 12345 and read it; set it to
    # "soon"; set no.such.config.
    "admin-configs": {
        "before": ["-1", "STATIC_BROKER_CONFIG"],
        "after": ["12345", "DYNAMIC_TOPIC_CONFIG"],
        "malformed": 40,
        "unknown": 40,
    },
    # Describe an active group; try to delete it; describe it when empty; list it; fetch its offset;
    # delete it twice and report the second error code.
    "admin-groups": {
        "stable": ["Stable", 1],
        "busy": 68,
        "empty": "Empty",
        "listed": True,
        "committed": 10,
        "gone": 69,
    },
    # Delete the records before offset 4, then before 99; get the log start offset; read the first
    # record.
    "admin-records": {"low_watermark": 4, "beyond": 1, "start": 4, "first": "v4"},
}

APPLICATION_EXPECTED: dict[str, Json] = {
    # The counts of a, b and c.
    "streams-count": [3, 2, 1],
    "streams-exactly-once": [3, 2, 1],
    "streams-protocol": [3, 2, 1],
    # The invoices for three orders, of which the second is processed twice.
    "spring-listeners": [1, 2, 2, 3],
    "spring-transactions": [1, 2, 3],
}
"""The results of the programs in applications/."""

LOGINS = {"login-plain": "PLAIN", "login-scram": "SCRAM-SHA-256"}
"""The SASL mechanism of each login scenario."""

CLIENT_SCENARIOS = {
    "produce-none": "produce without compression",
    "produce-gzip": "produce with gzip",
    "produce-snappy": "produce with snappy",
    "produce-lz4": "produce with lz4",
    "produce-zstd": "produce with zstd",
    "records": "null and empty keys and values, repeated headers, timestamps",
    "earliest": "consume from the earliest offset",
    "offset": "consume from a given offset",
    "latest": "consume from the latest offset",
    "timestamp": "look up offsets by timestamp, and consume from there",
    "idempotent": "idempotent produce",
    "transactions": "transactions: commit, abort, fence the previous producer",
    "admin-topics": "topics: create, add partitions, delete, and the errors of each",
    "admin-configs": "configs: describe, alter, and the errors of each",
    "admin-groups": "groups: describe, list, fetch offsets, delete",
    "admin-records": "delete records",
    "group-share": "two group members share the partitions",
    "group-leave": "a member leaves, and the other takes over",
    "group-die": "a member is killed, and the other takes over",
    "group-resume": "a new member resumes from the committed offsets",
    "group-protocol": "a member leaves, with `group.protocol=consumer`",
    "login-plain": "TLS with SASL/PLAIN",
    "login-scram": "TLS with SASL/SCRAM-SHA-256",
}
"""The description of each scenario for client libraries, in the order of clients.md."""

APPLICATION_SCENARIOS = {
    "streams-count": "Kafka Streams: count words, then restore the counts in a new instance",
    "streams-exactly-once": "the same with `exactly_once_v2`",
    "streams-protocol": "the same with `exactly_once_v2` and `group.protocol=streams`",
    "spring-listeners": "Spring Boot: create topics, consume and produce, retry a failed listener",
    "spring-transactions": "the same in transactions, without a duplicate",
}

NOT_REPORTED = "not reported"
"""The placeholder for a value that a client release does not expose."""


def matches(observed: Json, expected: Json) -> bool:
    """Whether a result equals the expected one, except for values that are `NOT_REPORTED`."""
    if isinstance(observed, dict) and isinstance(expected, dict):
        same_keys = observed.keys() == expected.keys()
        return same_keys and all(matches(observed[key], expected[key]) for key in expected)
    if isinstance(observed, list | tuple) and isinstance(expected, list | tuple):
        return len(observed) == len(expected) and all(map(matches, observed, expected))
    return observed in (expected, NOT_REPORTED)
