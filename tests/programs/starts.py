"""Starts a broker on real stores, and closes its connection at the Nth request, for every N.

`tests/kafka/cluster/test_start.py` does the same on stores in memory. This adds the drivers, with
their handshakes and the creation of tables. It needs PostgreSQL and etcd.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from itertools import count

import click

from tests.support.cluster.operator import postgres_tool
from tests.support.servers import databases
from tests.support.servers.relay import Connection, Relay
from tests.support.stores.small_s3 import small_s3
from tidings.deployment.location import ClusterLocation
from tidings.deployment.shared import open_shared
from tidings.kafka.cluster.joining import join
from tidings.kafka.serve import serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings, DeclaredTopic
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import RecordFields, encode_batch
from tidings.types import TopicPartition

START_TIMEOUT_S = 120
SETTINGS = BrokerSettings(port=0, declared_topics=(DeclaredTopic("news", 1, 1, ()),))
BATCH = encode_batch([RecordFields(0, None, bytes(100_000), ())], Compression.NONE)

Urls = Callable[[str], tuple[str, str]]
"""Given the address of the relay, returns the URLs of new, empty stores."""


class CuttingRelay(Relay):
    """Forwards connections, and closes the one that carries a client's Nth write."""

    def __init__(self, target: str, number: int, *, delivers: bool) -> None:
        super().__init__(target)
        self._number = number
        self._delivers = delivers
        self._writes = count()
        self.has_cut = False

    async def carry_requests(self, connection: Connection) -> None:
        while data := await connection.requests.read(65536):
            is_cut = next(self._writes) == self._number
            if self._delivers or not is_cut:
                connection.server.write(data)
            if is_cut:
                self.has_cut = True
                connection.client.close()  # at once, so that no response gets through
                break
        raise EOFError


async def start(relay: CuttingRelay, urls: Urls) -> bool:
    """Start a broker and store a record. Return whether the cut came during the start."""
    async with relay.listening(), asyncio.timeout(START_TIMEOUT_S), AsyncExitStack() as stack:
        order, blobs = urls(relay.address)
        storage = await stack.enter_async_context(open_shared(order, blobs))
        joining = partial(join, storage, ClusterLocation(order=order, blobs=blobs))
        async with serving(
            storage, SETTINGS, open_listeners(SETTINGS), join_cluster=joining
        ) as running:
            has_cut = relay.has_cut
            if has_cut:
                assert await running.broker.log.append(TopicPartition("news", 0), BATCH) == 0
    return has_cut


def check(name: str, target: str, urls: Urls) -> int:
    """Try every request of a start, and return the number of failures."""
    failures = 0
    for lost, delivers in (("request", False), ("response", True)):
        for number in count():
            try:
                if not asyncio.run(start(CuttingRelay(target, number, delivers=delivers), urls)):
                    break
            except Exception as error:  # noqa: BLE001 -- it is reported
                failures += 1
                print(f"FAILED {name}, {lost} {number} lost: {error!r}", flush=True)  # noqa: T201
                if failures >= 10:
                    return failures
        print(f"{name}: {number} starts, each with another {lost} lost", flush=True)  # noqa: T201
        assert number, "no request has passed the relay"
    return failures


@click.command(help=__doc__)
def main() -> None:
    logging.disable(logging.CRITICAL)
    os.environ.update(databases.S3_ENVIRONMENT)
    names = (f"start{number}" for number in count())
    with databases.postgres() as postgres, databases.etcd() as etcd, small_s3() as s3:
        bucket = s3.endpoint.removeprefix("http://")
        # The server would print every closed connection.
        s3.handle_error = lambda *_: None

        def on_postgres(relay: str) -> tuple[str, str]:
            postgres_tool(
                postgres, "psql", "-c", "DROP SCHEMA IF EXISTS tidings CASCADE", "postgres"
            )
            url = databases.postgres_url(relay)
            return url, url

        def on_etcd(order: str, blobs: str) -> tuple[str, str]:
            path = next(names)
            return (
                f"etcd://{order}/{path}",
                f"s3://blobs/{path}/log?region=us-east-1&endpoint=http://{blobs}",
            )

        failures = (
            check("S3", bucket, partial(on_etcd, etcd.address))
            + check("etcd", etcd.address, lambda relay: on_etcd(relay, bucket))
            + check("PostgreSQL", postgres.address, on_postgres)
        )
    raise SystemExit(1 if failures else 0)


if __name__ == "__main__":
    main()
