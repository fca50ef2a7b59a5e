"""Transaction timeouts under clock skew."""

from tidings.core.transactions import TransactionalProducer
from tidings.topics.transactions.timeouts import TransactionTimeouts

START_MS = 1_000_000
TRANSACTION = ("t", TransactionalProducer(7, 0, 10_000, START_MS, number=1, started_ms=START_MS))


def test_preexisting_transaction_ages_by_wall_clock() -> None:
    assert TransactionTimeouts().overdue([TRANSACTION], now_s=5.0, wall_ms=START_MS + 9_999) == []
    assert TransactionTimeouts().overdue([TRANSACTION], now_s=5.0, wall_ms=START_MS + 10_000) == [
        TRANSACTION
    ]


def test_new_transaction_ages_from_previous_check_despite_clock_jump() -> None:
    timeouts = TransactionTimeouts()
    assert timeouts.overdue([], now_s=5.0, wall_ms=0) == []
    assert timeouts.overdue([TRANSACTION], now_s=6.0, wall_ms=START_MS + 600_000) == []
    assert timeouts.overdue([TRANSACTION], now_s=14.9, wall_ms=0) == []
    assert timeouts.overdue([TRANSACTION], now_s=15.0, wall_ms=0) == [TRANSACTION]


def test_next_transaction_gets_fresh_timeout() -> None:
    timeouts = TransactionTimeouts()
    timeouts.overdue([TRANSACTION], now_s=0.0, wall_ms=START_MS)
    following = TransactionalProducer(7, 1, 10_000, START_MS, number=2, started_ms=START_MS)
    assert timeouts.overdue([("t", following)], now_s=10.0, wall_ms=START_MS) == []
