"""Handling of users that are added, changed or deleted while the broker runs."""

import asyncio

import pytest

from tidings.client.cluster import Cluster, reach
from tidings.client.security import ClientLogin, ClientSecurity
from tidings.client.users import delete_user, set_password, users
from tidings.deployment.standalone import new_memory
from tidings.errors import Unavailable
from tidings.kafka.serve import serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.protocols import SecurityProtocol

pytestmark = pytest.mark.real


async def expect_disconnect(cluster: Cluster) -> None:
    partition = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}
    topics = [{"topic": "news", "partitions": [partition]}]
    with pytest.raises(Unavailable, match="was lost"):
        await cluster.first.ask("fetch", max_wait=25_000, min_bytes=1, topics=topics)


def test_user_changes_are_logged_and_deletion_disconnects(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        caplog.set_level("INFO")
        listener = ListenerSettings("in", "127.0.0.1", 0, protocol=SecurityProtocol.SASL_PLAINTEXT)
        settings = BrokerSettings(listeners=(listener,), has_unnamed_listener=False)
        async with serving(new_memory(), settings, open_listeners(settings)) as server:
            user_store = server.broker.users
            await user_store.change("admin", dict(user_store.new_credentials("first")))
            address = server.listening[0].address

            async def login(name: str, password: str):
                security = ClientSecurity(login=ClientLogin(name, password))
                return await reach(address, security=security)

            admin = await login("admin", "first")
            await set_password(admin, "ann", "second")
            ann = await login("ann", "second")
            await set_password(admin, "ann", "third")
            await server.broker.log.create_topic("news")
            async with asyncio.TaskGroup() as tasks:
                # The fetch waits until a record arrives or the connection closes.
                waiting = tasks.create_task(expect_disconnect(ann))
                await delete_user(admin, "ann", (await users(admin))["ann"])
                await waiting
            await admin.metadata([])
            ann.close()
            admin.close()

    asyncio.run(main())
    messages = [record.getMessage() for record in caplog.records if "user '" in record.getMessage()]
    # The client updates the two SCRAM mechanisms separately, so messages repeat.
    assert list(dict.fromkeys(messages))[-3:] == [
        "the user 'ann' was added",
        "the user 'ann' has a new password",
        "the user 'ann' was deleted; closed 1 connections",
    ]
