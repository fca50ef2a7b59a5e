"""A level 7 consumer group keeps its members, and later changes are stored as amendments.

Commit 3045ee27 wrote `level_7.tar.xz`. It contains a transaction of 80 records in 8 partitions, and
a group of 8 librdkafka consumers with `group.protocol=consumer`, each of which committed offset 5.
"""

import asyncio
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner

import tidings
from tidings.cli import main
from tidings.client.connection import connect
from tidings.core.levels import EXACT_LEVEL, NEWEST_LEVEL
from tidings.core.membership.document import decode_group
from tidings.core.membership.messages import LEAVES
from tidings.testing import broker

pytestmark = pytest.mark.real


async def read(folder):
    async with tidings.open(folder) as log:
        values = sorted([int(record.value) async for record in log.read("news")])
        assert values == list(range(80))
        assert await log.committed("readers", "news") == dict.fromkeys(range(8), 5)
        return log._log.state.level, log._log.state.groups["readers"].document


async def leave(address, members):
    host, port = address.split(":")
    async with await connect(host, int(port)) as connection:
        for member in members:
            response = await connection.ask(
                "consumer_group_heartbeat",
                group_id="readers",
                member_id=member.member_id,
                member_epoch=LEAVES,
            )
            assert response.error_code == 0


def test_level_7_group_is_amended_and_survives_verify_and_copy(tmp_path: Path) -> None:
    with tarfile.open(Path(__file__).with_name("level_7.tar.xz")) as archive:
        archive.extractall(tmp_path)
    folder, copy = tmp_path / "folder", tmp_path / "copy"
    level, document = asyncio.run(read(folder))
    members = decode_group(document).members
    assert (level, len(members)) == (EXACT_LEVEL, 8)
    with broker(data=folder) as kafka:
        asyncio.run(leave(kafka.bootstrap_servers, members[:4]))
    for command in (
        ["verify", str(folder)],
        ["copy", "--from", str(folder), "--to", str(copy), "--yes"],
    ):
        result = CliRunner().invoke(main, command)
        assert result.exit_code == 0, result.output
    level, document = asyncio.run(read(copy))
    assert (level, decode_group(document).members) == (NEWEST_LEVEL, members[4:])
    # A full rewrite would drop the departed member, so its id proves that an amendment was used.
    assert members[3].member_id.encode() in document
