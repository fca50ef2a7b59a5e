"""Tests for the programs that `--compose` runs in containers, here without any."""

import asyncio
import contextlib
import os
import socket
import sys

import pytest

from tidings.trouble.compose.helpers.mirror import mirror
from tidings.trouble.compose.helpers.tunnel import Tunnel, _own_addresses

TIMEOUT_S = 120


def tree(folder):
    return {
        str(path.relative_to(folder)): (
            path.lstat().st_mode,
            path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes(),
        )
        for path in folder.rglob("*")
    }


def test_mirror_undoes_every_change_and_follows_no_link(tmp_path):
    saved, live, outside = (tmp_path / name for name in ("saved", "live", "outside"))
    for folder in (saved / "folder", saved / "linked", outside):
        folder.mkdir(parents=True)
    for name in ("same", "edited", "deleted", "folder/file", "linked/file"):
        (saved / name).write_text("saved")
        os.utime(saved / name, (1, 1))
    (saved / "link").symlink_to(outside)
    mirror(saved, live)
    (live / "edited").write_text("other")
    (live / "deleted").unlink()
    (live / "folder").chmod(0o700)
    (live / "folder/new").mkdir()
    (live / "linked").rename(live / "moved")
    (live / "linked").symlink_to(outside)
    assert mirror(saved, live) == 3 * len("saved")
    assert (tree(live), tree(outside)) == (tree(saved), {})


def test_mirror_stops_at_its_limit(tmp_path):
    (tmp_path / "source").mkdir()
    for name in "ab":
        (tmp_path / "source" / name).write_text("four")
    with pytest.raises(OSError, match="too large"):
        mirror(tmp_path / "source", tmp_path / "copy", bytes_max=7)


async def connected_pair():
    return [await asyncio.open_connection(sock=end) for end in socket.socketpair()]


@contextlib.asynccontextmanager
async def tunnel():
    """Yield Tidings' end, and a function that returns a container's connection and its server's."""
    servers = asyncio.Queue()

    async def connect(_peer, _port):
        ours, theirs = await connected_pair()
        servers.put_nowait(theirs)
        return ours

    pipes = await connected_pair()
    near, far = Tunnel(pipes[0], connect), Tunnel(pipes[1], connect, asyncio.sleep)
    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(end.run()) for end in (near, far)]
        writers = [pipe[1] for pipe in pipes]

        async def open_from(peer):
            client, accepted = await connected_pair()
            running.append(tasks.create_task(far.forward(accepted, peer, 9092)))
            server = await servers.get()
            writers.extend((client[1], server[1]))
            return client, server

        yield near, open_from
        for task in running:
            task.cancel()
    for writer in writers:
        writer.transport.abort()


def test_tunnel_carries_half_closed_connections_past_a_receiver_that_stalls():
    async def scenario():
        async with tunnel() as (_, open_from):
            (stalled, flooding), (client, server) = await open_from("a"), await open_from("b")
            data = os.urandom(4 * 1024 * 1024)
            flooding[1].write(data)
            await flooding[1].drain()
            client[1].write(b"request")
            client[1].write_eof()
            assert await server[0].read() == b"request"
            server[1].write(b"response")
            server[1].close()
            assert await client[0].read() == b"response"
            assert await stalled[0].readexactly(len(data)) == data

    asyncio.run(scenario())


def test_container_traffic_is_dropped_between_kill_and_restart():
    async def scenario():
        async with tunnel() as (near, open_from):
            (killed, broker), (other, others_broker) = await open_from("a"), await open_from("b")
            near.muted.add("a")
            killed[1].write(b"too late")
            other[1].write(b"x")
            assert await others_broker[0].read(1) == b"x"
            near.drop("a")
            assert await broker[0].read() == b""
            successor, broker = await open_from("a")
            successor[1].write(b"y")
            assert await broker[0].read(1) == b"y"

    asyncio.run(scenario())


@pytest.mark.skipif(sys.platform != "linux", reason="containers run Linux")
def test_stand_in_leaves_the_address_of_the_engines_dns_server_free():
    addresses = _own_addresses()
    assert "127.0.0.1" in addresses
    assert {"0.0.0.0", "127.0.0.11"}.isdisjoint(addresses)
