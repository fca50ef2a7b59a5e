import gzip
from base64 import b64decode

import msgspec
import pytest

from tidings.challenge.workbench.message_log import LoggedMessage
from tidings.challenge.workbench.report import messages as packing
from tidings.challenge.workbench.report.messages import (
    BODY_CHARS_MAX,
    PART_MESSAGES,
    PackedMessages,
    message_rates,
    pack,
    peer_of,
)
from tidings.challenge.workbench.report.series import cut


def message(sent_us: int, *, text: str = "", lost: bool = False, dest: str = "n1") -> LoggedMessage:
    return LoggedMessage(
        id=0,
        sent=sent_us * 1000,
        arrived=None if lost else sent_us * 1000 + 5000,
        src="n0",
        dest=dest,
        body=msgspec.Raw(msgspec.json.encode({"text": text})),
    )


def unpack(packed: PackedMessages, index: int) -> list[list[object]]:
    data = packed.parts[index].data
    assert data is not None
    rows: list[list[object]] = msgspec.json.decode(gzip.decompress(b64decode(data)))
    return rows


def test_pack_keeps_times_names_and_bodies() -> None:
    packed = pack([message(10, text="a"), message(20, lost=True, dest="lin-kv")], [])
    assert packed.names == ["n0", "n1", "lin-kv"]
    assert unpack(packed, 0) == [
        [10, 15, 0, 1, '{"text":"a"}'],
        [20, None, 0, 2, '{"text":""}'],
    ]
    assert (packed.kept, packed.total) == (2, 2)


def test_pack_splits_messages_into_parts_with_time_ranges() -> None:
    packed = pack([message(number) for number in range(2 * PART_MESSAGES + 1)], [])
    spans = [(part.begin_us, part.end_us, part.count) for part in packed.parts]
    assert spans == [
        (0, PART_MESSAGES - 1, PART_MESSAGES),
        (PART_MESSAGES, 2 * PART_MESSAGES - 1, PART_MESSAGES),
        (2 * PART_MESSAGES, 2 * PART_MESSAGES, 1),
    ]


def test_oversized_pack_keeps_messages_near_anomalies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packing, "PACKED_BYTES_MAX", 20_000)
    messages = [message(number * 1000) for number in range(10 * PART_MESSAGES)]
    packed = pack(messages, [(7.5, 7.6)])
    kept_parts = [index for index, part in enumerate(packed.parts) if part.data is not None]
    assert 7 in kept_parts
    assert len(kept_parts) < 10
    assert packed.kept == len(kept_parts) * PART_MESSAGES
    assert sum(len(part.data or "") for part in packed.parts) <= 20_000


def test_pack_truncates_long_bodies() -> None:
    [row] = unpack(pack([message(0, text="x" * 10 * BODY_CHARS_MAX)], []), 0)
    assert len(str(row[4])) == BODY_CHARS_MAX + 1


def test_message_rates_are_counted_by_category_and_loss() -> None:
    rates_by_peer = message_rates(
        [message(0), message(1, dest="c7", lost=True), message(2, dest="seq-kv"), message(-5)],
        cut(1.0),
    )
    totals = {name: round(sum(rates) * 0.05) for name, rates in rates_by_peer.items()}
    assert totals == {"clients": 1, "lost": 1, "nodes": 1, "seq-kv": 1}


def test_peer_of_service_reply_is_the_service() -> None:
    reply = LoggedMessage(id=0, sent=0, src="lin-kv", dest="n0", body=msgspec.Raw(b"{}"))
    assert peer_of(reply) == "lin-kv"
