"""A broker that enforces ACLs, and two client identities."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.support.kafka.single_broker import single_broker
from tidings.kafka.broker import Broker
from tidings.protocol.security.acls import (
    CLUSTER_NAME,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    document,
)
from tidings.protocol.security.principal import Client

ADMIN = Client("127.0.0.1", "User:admin")
ALICE = Client("127.0.0.1", "User:alice")


@asynccontextmanager
async def guarded_broker(**settings: object) -> AsyncIterator[Broker]:
    """Run a broker without any ACLs, on which only the super user `ADMIN` has access."""
    settings = {"super_users": (ADMIN.principal,), **settings}
    async with single_broker(**settings) as broker, asyncio.TaskGroup() as tasks:
        broker_task = tasks.create_task(broker.run())
        yield broker
        broker_task.cancel()


async def allow(
    broker: Broker, operation: Operation, kind: ResourceType, name: str = CLUSTER_NAME
) -> None:
    """Allow `ALICE` an operation on a resource."""
    acl = Acl(kind, name, PatternType.LITERAL, ALICE.principal, "*", operation, Permission.ALLOW)
    await broker.log.save_documents(dict([document(acl)]))
