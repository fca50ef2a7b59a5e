"""Data from the first release opens unchanged and accepts new writes.

`level_1.tar.xz` is a data folder that commit a67d776 wrote: 8203 records, a page, a deleted group,
and a recreated topic.
"""

import asyncio
import tarfile
from base64 import b64decode
from pathlib import Path
from typing import Any

import msgspec
import pytest

import tidings
from tidings.core.checkpoint import (
    decode_checkpoint,
    encode_checkpoint,
    restore_checkpoint,
    take_checkpoint,
)
from tidings.core.documents import HEADER_BYTES
from tidings.core.entry import decode_entry
from tidings.core.levels import NEWEST_LEVEL
from tidings.core.pages import PageFormat
from tidings.core.state import State
from tidings.simulator.judges.audit import digest
from tidings.types import Slot

ARCHIVE = Path(__file__).with_name("level_1.tar.xz")

FIRST_ENTRY = (
    "RQFOunXAk6RuMC8xAJGVpm4wLzEuMAEJkpUBoWEBxBBhYWFhYWFhYWFhYWFh"
    "YWFhgaxyZXRlbnRpb24ubXOiLTGWAJKhYQACkgDEA29uZZMHAAD/AA=="
)
ENTRIES = [
    FIRST_ENTRY,
    "RQHfJzYvk6RuMC8xzQPokZWmbjAvMS4wAgqTlgKncmVhZGVyc5GSkqFhAAHCkP+UCadtZW1iZXJzAcQIZG9jdW1lbnSRCAA=",
    "RQGwJiTMk6RuMC8xzQfQkZWmbjAvMS4wAwuSkwunbWVtYmVyc/+WAJKhYQABkgDEA3R3b8D/AA==",
    "RQHdff6tk6RuMC8xzQu4kZWmbjAvMS4wBAySlAmnbWVtYmVycwHEBWFnYWlukgMAAA==",
]
CHECKPOINT = (
    "QwFzLCChnZUCZM4AD0JAw89AAAAAAAAAAASBoWGVxBBhYWFhYWFhYWFhYWFhYWFhAYGscmV0ZW50aW9uLm1zoi0xAACRmZKhYQADBs"
    "0H0AAAAJKVAQLNB9AGAZUAAQADAYEHkwAAkZMAAQCCp3JlYWRlcnOTgZKhYQCUAf+gzQPoAMQAp21lbWJlcnOTgAHEBWFnYWluAYGm"
    "bjAvMS4wkgQMAgECkZYBBJGSkqFhAJORlwICzQfQlQACAAEDzQfQzQfQBsDAkJCQmIIAAQEBkIAAkgIEggCSQ0MBkkNDgJCSgJA="
)
"""The state after `ENTRIES`, with two slots per page. Commit a67d776 wrote both constants."""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(tmp_path)
    return tmp_path


def test_level_1_folder_is_complete_and_writable(folder: Path) -> None:
    async def read() -> tuple[object, ...]:
        async with tidings.open(folder) as log:
            offsets = await log.offsets("orders")
            partition_1 = [record async for record in log.read("orders", partition=1)]
            partition_0 = [record.value async for record in log.read("orders", partition=0)]
            return (
                offsets,
                set(partition_0),
                [(len(record.value or b""), record.key, record.headers) for record in partition_1],
                await log.committed("readers", "orders"),
                [record async for record in log.read("gone")],
            )

    async def write() -> None:
        async with tidings.open(folder) as log:
            await log.append("gone", b"new")
            assert log._log.state.level == NEWEST_LEVEL
            await log.delete_topic("gone")
            await log.create_topic("gone")

    expected = (
        {0: range(8200), 1: range(2)},
        {b"0"},
        [(100_000, None, ()), (4, b"k", (("h", b"1"),))],
        {0: 40_000, 1: 1},
        [],
    )
    assert asyncio.run(read()) == expected
    asyncio.run(write())
    assert asyncio.run(read()) == expected


def test_level_1_entries_produce_released_checkpoint() -> None:
    state = State(PageFormat(2, 100, 10**6, has_segments=True))
    for slot, data in enumerate(map(b64decode, ENTRIES)):
        state.apply(Slot(slot), decode_entry(data))
    released = restore_checkpoint(decode_checkpoint(b64decode(CHECKPOINT)))
    assert digest(state) == digest(released)
    assert encode_checkpoint(take_checkpoint(state)) == encode_checkpoint(take_checkpoint(released))


def test_level_1_checkpoint_is_readable_by_first_release() -> None:
    released = b64decode(CHECKPOINT)
    reencoded = encode_checkpoint(take_checkpoint(restore_checkpoint(decode_checkpoint(released))))
    assert reencoded[:2] == released[:2]
    fields = msgspec.msgpack.decode(released[HEADER_BYTES:])
    assert known_fields(msgspec.msgpack.decode(reencoded[HEADER_BYTES:]), fields) == fields


def known_fields(actual: Any, reference: Any) -> Any:
    """Return `actual` without the trailing fields that `reference` lacks."""
    if isinstance(actual, list) and isinstance(reference, list):
        return [known_fields(*pair) for pair in zip(actual, reference, strict=False)]
    if isinstance(actual, dict) and isinstance(reference, dict):
        return {key: known_fields(value, reference.get(key)) for key, value in actual.items()}
    return actual
