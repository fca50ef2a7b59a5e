"""An application that aborts if its records are slow: `aborter.py ADDRESS TIMEOUT_MS NAME`.

It uses librdkafka, which keeps its epoch when it aborts. Each value begins with the transaction's
name, the record's index and the record count. The application prints each transaction's name after
`begin`, `commit` (before it asks for that), `committed` or `aborted`. It exits at the first fatal
error, and its supervisor restarts it.
"""

import sys
import time
from collections.abc import Callable
from itertools import count
from random import Random

from confluent_kafka import KafkaException, Producer

ORDERS = "orders"

PARTITIONS = 2

LARGE_BYTES = 70_000
"""A size that needs a blob."""

FLUSH_TIMEOUTS_S = (0.05, 1.2, 1.2, 5.0)

WAIT_TIMEOUT_S = 60.0


def run(address: str, request_timeout_ms: str, name: str) -> None:
    """Run transactions until a fatal error occurs. `name` is the transactional id and a number."""
    rng = Random(name)
    producer = Producer(
        {
            "bootstrap.servers": address,
            "log_level": 0,
            "reconnect.backoff.max.ms": 200,
            "transactional.id": name.partition(".")[0],
            "transaction.timeout.ms": 20_000,
            "request.timeout.ms": request_timeout_ms,
            "retry.backoff.ms": 500,
            "linger.ms": 0,
        }
    )
    producer.init_transactions(WAIT_TIMEOUT_S)
    for number in count():
        transaction = f"{name}.{number}"
        _report("begin", transaction)
        producer.begin_transaction()
        try:
            is_committed = _write(producer, transaction, rng)
        except KafkaException:
            is_committed = False
        if not is_committed:
            _retry(lambda: producer.abort_transaction(WAIT_TIMEOUT_S))
        _report("committed" if is_committed else "aborted", transaction)
        time.sleep(0.1 * is_committed)


def _write(producer: Producer, transaction: str, rng: Random) -> bool:
    """Write some records, and commit if they are acknowledged in time."""
    record_count = rng.randint(1, 3)
    for index in range(record_count):
        value = f"{transaction} {index} {record_count}".ljust(rng.choice((0, LARGE_BYTES)))
        producer.produce(ORDERS, value.encode(), partition=rng.randrange(PARTITIONS))
    if producer.flush(rng.choice(FLUSH_TIMEOUTS_S)):
        return False
    _report("commit", transaction)
    _retry(lambda: producer.commit_transaction(WAIT_TIMEOUT_S))
    return True


def _retry(request: Callable[[], None]) -> None:
    while True:
        try:
            return request()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def _report(step: str, transaction: str) -> None:
    print(step, transaction, flush=True)  # noqa: T201 -- its supervisor reads this


if __name__ == "__main__":
    run(*sys.argv[1:])
