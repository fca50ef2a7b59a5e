"""Copies an Apache Kafka with logins, ACLs, quotas and a share group. Part of `make migration`.

The destination is etcd with S3.
"""

import asyncio
import os
import tempfile
import time

from tests.programs.chaos.command import print_line
from tests.programs.comparisons.scans import java_tool
from tests.programs.kafka_copy.clients import TIMEOUT_S, producer, read
from tests.support.cli.copy_process import copying
from tests.support.cluster.operator import serving
from tests.support.servers import brokers, databases
from tidings.client import admin
from tidings.client.acls import acls, add_acls
from tidings.client.cluster import join
from tidings.client.quotas import change_quota, quotas
from tidings.client.share_offsets import move_share_group
from tidings.client.users import set_password
from tidings.inputs.addresses import read_addresses
from tidings.protocol.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)

SETTINGS = (
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=SCRAM-SHA-512",
    (
        "listener.name.login.scram-sha-512.sasl.jaas.config="
        "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    ),
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin;User:ANONYMOUS",
    *(f"share.coordinator.state.topic.{name}=1" for name in ("replication.factor", "min.isr")),
    "share.coordinator.state.topic.num.partitions=1",
)
ORDERS = ResourceType.TOPIC, "ord", PatternType.PREFIXED


async def prepare(address: str) -> None:
    async with join(*read_addresses(address)) as cluster:
        for user in ("admin", "ann"):
            await set_password(cluster, user, "secret")
        await add_acls(cluster, [Acl(*ORDERS, "User:ann", "*", Operation.ALL, Permission.ALLOW)])
        await change_quota(cluster, {"user": "ann"}, {"consumer_byte_rate": 300_000})
        await change_quota(cluster, {"ip": None}, {"connection_creation_rate": 500})
        await admin.commit(cluster, "billing", "orders", {0: 7})
        await move_share_group(cluster, "workers", {("orders", 0): 5})


async def describe(address: str) -> tuple:
    async with join(*read_addresses(address)) as cluster:
        limits = await acls(cluster, AclFilter()), await quotas(cluster)
        return limits, await admin.groups(cluster), await admin.committed(cluster, "billing")


def main() -> None:
    """Raise AssertionError if the copy differs."""
    login = f"127.0.0.1:{brokers.free_port()}"
    variables = os.environ | databases.S3_ENVIRONMENT | {"TIDINGS_PASSWORD": "secret"}
    with (
        brokers.kafka(
            settings=SETTINGS, more_listeners=[f"LOGIN://{login}"], is_measured=False
        ) as old,
        databases.etcd() as etcd,
        databases.s3() as s3,
    ):
        client = producer(old.address)
        for number in range(10_000):
            client.produce(("orders", "salaries")[number % 2], b"%01000d" % number)
        assert client.flush(TIMEOUT_S) == 0
        asyncio.run(prepare(old.address))
        order, blobs = f"etcd://{etcd.address}", databases.s3_url(s3.address)
        with copying(
            login, order, "--to-blobs", blobs, "--user=admin", "--yes", env=variables
        ) as copy:
            assert "admin, ann" in copy.finish()
        options = ["--order", order, "--blobs", blobs, "--allow-everyone-if-no-acl-found"]
        with serving([*options, "--super-users=User:ANONYMOUS"]) as new:
            assert asyncio.run(describe(new.address)) == asyncio.run(describe(old.address))
            assert read(new.address, "orders") == read(old.address, "orders")
            first = java_tool(
                *("consumer.ConsoleShareConsumer", "--bootstrap-server", new.address),
                *("--topic", "orders", "--group", "workers", "--max-messages", "1"),
            )
            assert int(first) == 10, first
        print_line("a super user has copied the ACLs, quotas and groups")
        check_hidden(old.address, login, variables)


def check_hidden(address: str, login: str, variables: dict[str, str]) -> None:
    """Grant ann more and more, and copy as her after each step."""

    def expect(status: int, text: str, *options: str) -> None:
        deadline_s = time.monotonic() + TIMEOUT_S  # noqa: TID251 -- for a real broker
        # Kafka applies an ACL a moment after it has confirmed it.
        while True:
            with (
                tempfile.TemporaryDirectory() as folder,
                copying(
                    login, folder, "--user=ann", "--keep-source", *options, env=variables
                ) as copy,
            ):
                output = copy.stdout.read()
                if copy.wait() == status and text in output:
                    print_line(f"status {status}: {output.splitlines()[-1]}")
                    return
            assert time.monotonic() < deadline_s, output  # noqa: TID251

    def grant(kind, name, permission=Permission.ALLOW, pattern=PatternType.LITERAL) -> None:
        acl = Acl(kind, name, pattern, "User:ann", "*", Operation.ALL, permission)

        async def add() -> None:
            async with join(*read_addresses(address)) as cluster:
                await add_acls(cluster, [acl])

        asyncio.run(add())

    expect(3, "lacks Describe on the cluster")
    expect(0, "Not copied: quotas", "--topic=orders")
    expect(0, "partial copy, which lacks any topics", "--no-strict")
    grant(ResourceType.CLUSTER, CLUSTER_NAME)
    expect(3, "lacks Describe on all topics")
    grant(ResourceType.TOPIC, "*")
    expect(3, "Left out: the offsets of billing, workers")
    grant(ResourceType.GROUP, "*")
    expect(0, "of 2 topics with 2 groups")
    grant(ResourceType.TOPIC, "sal", Permission.DENY, PatternType.PREFIXED)
    expect(3, "lacks Describe on the topics sal*")
    expect(0, "holds a complete copy. Brokers", "--exclude-topic=sal*")
    grant(ResourceType.TOPIC, "orders", Permission.DENY)
    expect(3, "lacks Describe on the topics orders, sal*")


if __name__ == "__main__":
    main()
