"""The embedded console sends requests with the visitor's principal and address."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from tidings.client import topics
from tidings.deployment.standalone import new_memory
from tidings.errors import Unavailable
from tidings.kafka.serve import Serving, serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings, ListenerSettings
from tidings.protocol.security.acls import (
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    document,
)
from tidings.protocol.security.protocols import SecurityProtocol
from tidings.services.in_process import reach_inside
from tidings.services.visitors import Visitor
from tidings.web.users import User

pytestmark = pytest.mark.real

ANN = User("ann", "secret")


@asynccontextmanager
async def broker() -> AsyncIterator[Serving]:
    listener = ListenerSettings("in", "127.0.0.1", 0, protocol=SecurityProtocol.SASL_PLAINTEXT)
    settings = BrokerSettings(
        listeners=(listener,), has_unnamed_listener=False, super_users=("User:admin",)
    )
    async with serving(new_memory(), settings, open_listeners(settings)) as server:
        await server.broker.log.create_topic("news")
        users = server.broker.users
        await users.change(ANN.name, dict(users.new_credentials(ANN.password)))
        yield server


def test_host_acl_applies_to_visitor_address() -> None:
    async def main() -> list[list[str]]:
        async with broker() as server:
            acl = Acl(
                ResourceType.TOPIC,
                "news",
                PatternType.LITERAL,
                "User:ann",
                "10.0.0.7",
                Operation.READ,
                Permission.ALLOW,
            )
            await server.broker.log.save_documents(dict([document(acl)]))
            visible_topics = []
            for host in ("10.0.0.7", "127.0.0.1"):
                visitor = Visitor(host, ANN)
                cluster = await reach_inside(server.broker, server.listening, visitor)
                visible_topics.append(list(await topics.summaries(cluster)))
            return visible_topics

    assert asyncio.run(main()) == [["news"], []]


def test_deleted_user_loses_console_access() -> None:
    async def main() -> None:
        async with broker() as server:
            visitor = Visitor("127.0.0.1", ANN)
            cluster = await reach_inside(server.broker, server.listening, visitor)
            users = server.broker.users
            await users.change(ANN.name, dict.fromkeys(users.credentials(ANN.name)))
            with pytest.raises(Unavailable, match="user ann no longer exists"):
                await cluster.metadata([])
            assert not cluster.is_open

    asyncio.run(main())
