"""Access to schemas follows the ACLs of the schema topic."""

import asyncio

import pytest

from tidings.deployment.standalone import new_memory
from tidings.kafka.serve import serving
from tidings.kafka.server.listeners import open_listeners
from tidings.kafka.settings import BrokerSettings
from tidings.kafka.web.parts import listen_for, serving_parts
from tidings.protocol.security.acls import (
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    document,
)
from tidings.protocol.security.principal import ANONYMOUS
from tidings.services.registry.web_part import BrokerRegistry, registry_part

pytestmark = pytest.mark.real

SCHEMA = b'{"schema": "\\"int\\""}'


async def request_statuses(address):
    """Return the statuses of a read, a write, and the same write repeated."""
    codes = []
    for head, body in (("GET /subjects", b""), *[("POST /subjects/a/versions", SCHEMA)] * 2):
        reader, writer = await asyncio.open_connection(address.host, address.port)
        writer.write(f"{head} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        codes.append(int((await reader.read()).split()[1]))
        writer.close()
    return codes


def test_schema_access_follows_topic_acls():
    async def main():
        settings = BrokerSettings(port=0, super_users=("User:admin",))
        part = registry_part(BrokerRegistry(), "127.0.0.1", 0, option="", takes_any_port=True)
        async with (
            serving(new_memory(), settings, open_listeners(settings)) as server,
            serving_parts(listen_for([part]), server.broker, server.listening) as addresses,
        ):
            (address,) = addresses.values()
            assert await request_statuses(address) == [403, 403, 403]
            for operation, expected in (
                (Operation.READ, [200, 403, 403]),
                (Operation.WRITE, [200, 200, 200]),
            ):
                acl = Acl(
                    ResourceType.TOPIC,
                    "_schemas",
                    PatternType.LITERAL,
                    ANONYMOUS,
                    "*",
                    operation,
                    Permission.ALLOW,
                )
                await server.broker.log.save_documents(dict([document(acl)]))
                assert await request_statuses(address) == expected

    asyncio.run(main())
