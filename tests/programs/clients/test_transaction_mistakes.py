"""Misuse of the transaction APIs returns the same error codes as in Apache Kafka."""

import pytest

from tests.support.clients.transaction_mistakes import KAFKA, run_invalid_requests
from tests.support.servers import brokers

pytestmark = pytest.mark.real


def test_transaction_misuse_returns_same_errors_as_kafka() -> None:
    with brokers.tidings() as broker:
        assert run_invalid_requests(broker.address, "mistakes") == KAFKA
