"""Compares authorization with Apache Kafka's. Part of `make clients`.

1. A client without ACLs sends the requests of test_rights.py to Kafka, which must return the errors
   that those tests expect.
2. A client with a single ACL sends them to both brokers, for each ACL in turn.
3. Both brokers get the same random ACLs, and must report the same authorized topic operations.
"""

import asyncio
import random
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from typing import Any

from kio.schema.errors import ErrorCode

from tests.kafka.security.test_rights import GROUP, REQUESTS, TOPIC, TRANSACTION, codes, commit
from tests.support.kafka.secure_broker import Client
from tests.support.servers import brokers
from tidings.protocol.security.acls import (
    CLUSTER_NAME,
    Operation,
    Permission,
    ResourceType,
)

USERS = {"admin": "a", "alice": "b"}
WAIT_TIMEOUT_S = 20.0
ROUNDS = 10
ACLS_PER_ROUND = 25

SKIPPED_APIS = ("describe_user_scram_credentials",)
"""Apache Kafka 4.2 logs the authorization failure of these requests, but never responds."""

TOPICS = ["".join(name) for length in (1, 2, 3) for name in product("ab", repeat=length)]
MATCH_ALL_FILTER = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}


def print_line(line: str) -> None:
    sys.stdout.write(f"{line}\n")


async def log_in(address: str, user: str) -> Client:
    """Connect as a user, retrying until authentication succeeds."""
    host, port = address.split(":")
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while True:
            client = Client(*await asyncio.open_connection(host, int(port)))
            await client.request("sasl_handshake", 1, mechanism="PLAIN")
            message = f"\0{user}\0{USERS[user]}".encode()
            response = await client.request("sasl_authenticate", 2, auth_bytes=message)
            if response.error_code == ErrorCode.none:
                return client
            await asyncio.sleep(0.2)


async def send_until_success(client: Client, module: str, version: int, **values: Any) -> Any:
    """Retry a request until it succeeds, since a new broker may not be ready."""
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while True:
            response = await client.request(module, version, **values)
            if set(codes(response)) <= {ErrorCode.none, ErrorCode.topic_already_exists}:
                return response
            await asyncio.sleep(0.2)


async def create_topics(admin: Client, *names: str) -> None:
    for name in names:
        topic = {
            "name": name,
            "num_partitions": 1,
            "replication_factor": 1,
            "assignments": [],
            "configs": [],
        }
        await send_until_success(
            admin, "create_topics", 5, topics=[topic], timeout=5000, validate_only=False
        )


async def create_resources(admin: Client) -> None:
    """Create the topic, group and transactional id that the requests use, if missing."""
    await create_topics(admin, TOPIC)
    for kind, name in enumerate((GROUP, TRANSACTION)):
        await send_until_success(
            admin, "find_coordinator", 4, key_type=kind, coordinator_keys=[name]
        )
    producer = {"transactional_id": TRANSACTION, "transaction_timeout": 1000}
    await send_until_success(admin, "init_producer_id", 0, **producer)
    # The commit fails if the group has members, but then the group exists.
    await admin.request("offset_commit", 8, **commit(generation_id_or_member_epoch=-1))


Rule = tuple[object, ...]


def rule_of(resource: Any, entry: Any) -> Rule:
    """Return the fields of an ACL from a response."""
    return (
        resource.resource_type,
        resource.resource_name,
        resource.pattern_type,
        entry.principal,
        entry.host,
        entry.operation,
        entry.permission_type,
    )


async def set_acls(admin: Client, *rules: Rule) -> None:
    """Replace all ACLs, and wait until the broker has applied them."""
    names = (
        "resource_type",
        "resource_name",
        "resource_pattern_type",
        "principal",
        "host",
        "operation",
        "permission_type",
    )
    creations = [dict(zip(names, rule, strict=True)) for rule in rules]
    await send_until_success(admin, "delete_acls", 1, filters=[MATCH_ALL_FILTER])
    await send_until_success(admin, "create_acls", 1, creations=creations)
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while True:
            resources = (await admin.request("describe_acls", 1, **MATCH_ALL_FILTER)).resources
            if {rule_of(resource, acl) for resource in resources for acl in resource.acls} == set(
                rules
            ):
                return
            await asyncio.sleep(0.1)


async def compare_refusals(address: str) -> int:
    """Return the number of differing responses to a client without permissions."""
    await create_resources(await log_in(address, "admin"))
    count = 0
    for module, version, values, expected in REQUESTS:
        if module in SKIPPED_APIS:
            continue
        client = await log_in(address, "alice")
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            actual = set(codes(await client.request(module, version, **values)))
        if actual != expected:
            count += 1
            print_line(f"{module}: Apache Kafka returned {actual}, expected {expected}")
    print_line(f"{len(REQUESTS)} requests without ACLs: {count} responses differ")
    return count


NO_RESPONSE = ("no response",)

GRANTS = [
    *((ResourceType.TOPIC, TOPIC, operation) for operation in (3, 4, 5, 6, 7, 8, 10, 11)),
    *((ResourceType.GROUP, GROUP, operation) for operation in (3, 6, 8, 10, 11)),
    *((ResourceType.TRANSACTIONAL_ID, TRANSACTION, operation) for operation in (4, 8)),
    *((ResourceType.CLUSTER, CLUSTER_NAME, operation) for operation in (5, 7, 8, 9, 10, 11, 12)),
]


def strings_in(response: object) -> Iterator[str]:
    """Yield the names in a response, excluding error messages."""
    if isinstance(response, tuple):
        for item in response:
            yield from strings_in(item)
    elif isinstance(response, str):
        yield response
    else:
        for name in getattr(response, "__dataclass_fields__", ()):
            if name != "error_message":
                yield from strings_in(getattr(response, name))


async def outcome(client: Client, module: str, version: int, **values: Any) -> tuple[str, ...]:
    """Return a response's authorization errors, and the names it reveals beyond the request's."""
    try:
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            response = await client.request(module, version, **values)
    except TimeoutError, asyncio.IncompleteReadError:
        return NO_RESPONSE
    errors = {code for code in codes(response) if ErrorCode(code).name.endswith("ation_failed")}
    request_text = repr(values)
    names = {name for name in (TOPIC, GROUP, TRANSACTION) if f"'{name}'" not in request_text}
    return *sorted(ErrorCode(code).name for code in errors), *sorted(
        names & set(strings_in(response))
    )


async def compare_grants(kafka: str, tidings: str) -> int:
    """Return the number of differing responses to a client with a single permission."""
    count = 0
    addresses = (kafka, tidings)
    admins = [await log_in(address, "admin") for address in addresses]
    alices = [await log_in(address, "alice") for address in addresses]
    for kind, name, operation in GRANTS:
        for admin in admins:
            await create_resources(admin)
            await set_acls(admin, (kind, name, 3, "User:alice", "*", operation, 3))
        for module, version, values, _ in REQUESTS:
            if module in SKIPPED_APIS:
                continue
            theirs, ours = [await outcome(alice, module, version, **values) for alice in alices]
            if NO_RESPONSE in (theirs, ours):
                alices = [await log_in(address, "alice") for address in addresses]
            if theirs != ours:
                count += 1
                grant = f"{Operation(operation).name} on {kind.name}"
                print_line(f"{module} with {grant}: Apache Kafka {theirs}, Tidings {ours}")
    print_line(f"{len(GRANTS) * len(REQUESTS)} requests with one ACL each: {count} differ")
    return count


def random_rule(rng: random.Random) -> Rule:
    name = rng.choice([*TOPICS, "*"])
    return (
        ResourceType.TOPIC,
        name,
        rng.choice([3, 4]) if name != "*" else 3,
        rng.choice(["User:alice", "User:bob", "User:*"]),
        rng.choice(["*", "127.0.0.1", "10.0.0.1"]),
        rng.choice([2, 3, 4, 5, 6, 7, 8, 10, 11]),
        rng.choice([Permission.ALLOW] * 3 + [Permission.DENY]),
    )


async def operations(client: Client) -> dict[str, set[str] | ErrorCode]:
    """Return a client's authorized operations on each topic, or the error."""
    request: dict[str, Any] = {"topics": [{"name": name} for name in TOPICS]}
    request["allow_auto_topic_creation"] = False
    response = await client.request(
        "metadata", 9, **request, include_topic_authorized_operations=True
    )
    return {
        topic.name: topic.error_code
        or {
            operation.name
            for operation in Operation
            if topic.topic_authorized_operations >> operation & 1
        }
        for topic in response.topics
    }


async def compare_matching(kafka: str, tidings: str) -> int:
    """Return the number of topics for which the same ACLs grant different operations."""
    count = 0
    admins = [await log_in(address, "admin") for address in (kafka, tidings)]
    alices = [await log_in(address, "alice") for address in (kafka, tidings)]
    for admin in admins:
        await create_topics(admin, *TOPICS)
    for seed in range(ROUNDS):
        rng = random.Random(seed)
        rules = [random_rule(rng) for _ in range(ACLS_PER_ROUND)]
        for admin in admins:
            await set_acls(admin, *rules)
        theirs, ours = [await operations(alice) for alice in alices]
        for name in TOPICS:
            if theirs[name] != ours[name]:
                count += 1
                print_line(
                    f"seed {seed}, {name}: Apache Kafka {theirs[name]}, Tidings {ours[name]}"
                )
    print_line(f"{ROUNDS * len(TOPICS)} topics under random ACLs: {count} differ")
    return count


@contextmanager
def tidings() -> Iterator[str]:
    with tempfile.NamedTemporaryFile("w", suffix=".users") as users:
        users.write("\n".join(f"{name}:{password}" for name, password in USERS.items()))
        users.flush()
        address = f"127.0.0.1:{brokers.free_port()}"
        options = ["--listen", f"login=SASL_PLAINTEXT://{address}", "--users-file", users.name]
        with brokers.tidings(*options, "--super-users", "User:admin"):
            yield address


def main() -> None:
    """Compare; exit with status 1 if anything differs."""
    user_options = " ".join(f'user_{name}="{password}"' for name, password in USERS.items())
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"
    settings = [
        f"listener.security.protocol.map={protocols}",
        "sasl.enabled.mechanisms=PLAIN",
        f"listener.name.sasl_plaintext.plain.sasl.jaas.config={module} required {user_options};",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin;User:ANONYMOUS",
    ]
    theirs = f"127.0.0.1:{brokers.free_port()}"
    with (
        brokers.kafka(settings=settings, more_listeners=[f"SASL_PLAINTEXT://{theirs}"]),
        tidings() as ours,
    ):
        count = asyncio.run(compare_refusals(theirs))
        count += asyncio.run(compare_grants(theirs, ours))
        count += asyncio.run(compare_matching(theirs, ours))
    sys.exit(bool(count))


if __name__ == "__main__":
    main()
