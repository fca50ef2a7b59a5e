"""The bounded queue of outgoing messages for a peer."""

from tidings.kafka.cluster.peers.outbox import Outbox
from tidings.kafka.cluster.peers.settings import QUEUE_BYTES_MAX, QUEUE_MESSAGES_MAX
from tidings.ports import MESSAGE_BYTES_MAX


def drain(outbox: Outbox) -> list[bytes]:
    return [outbox.take() for _ in range(len(outbox))]


def test_outbox_preserves_order() -> None:
    outbox = Outbox()
    for message in (b"one", b"", b"three"):
        outbox.put(message)
    assert drain(outbox) == [b"one", b"", b"three"]
    assert outbox.size_bytes == 0


def test_outbox_drops_oldest_messages_above_the_count_limit() -> None:
    outbox = Outbox()
    for number in range(QUEUE_MESSAGES_MAX + 2):
        outbox.put(b"%d" % number)
    assert outbox.dropped == 2
    assert drain(outbox) == [b"%d" % number for number in range(2, QUEUE_MESSAGES_MAX + 2)]


def test_outbox_drops_oldest_messages_above_the_byte_limit() -> None:
    outbox = Outbox()
    largest = bytes(MESSAGE_BYTES_MAX)
    for message in (b"oldest", largest, largest):
        outbox.put(message)
    assert drain(outbox) == [largest, largest]
    assert 2 * len(largest) <= QUEUE_BYTES_MAX
