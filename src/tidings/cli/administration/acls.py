"""`tidings acls`: manages the ACLs of any Kafka cluster."""

import itertools
from collections.abc import Callable, Iterable, Sequence

import click

from tidings.cli.client_options import (
    Brokers,
    broker_option,
    json_option,
    run_with_cluster,
    warn_of_unused_json,
)
from tidings.cli.ignored_options import refuse_if_given
from tidings.cli.output import say_json, say_table
from tidings.cli.settings.values import ParsedValue
from tidings.client import acls as client
from tidings.client.acls import operations_on, principal_of, word
from tidings.client.cluster import Cluster
from tidings.errors import InvalidRequest
from tidings.protocol.security.acls import (
    ANYTHING,
    CLUSTER_NAME,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    is_host,
)
from tidings.types import Json

_Resource = tuple[ResourceType, str]


def _operations(text: str) -> tuple[Operation, ...]:
    names = [name.strip().lower().replace("_", "-") for name in text.split(",") if name.strip()]
    for name in names:
        if name not in _OPERATIONS:
            raise InvalidRequest(f"{name!r} is not an operation. Use {', '.join(_OPERATIONS)}.")
    if not names:
        raise InvalidRequest("Specify an operation, such as read.")
    return tuple(_OPERATIONS[name] for name in names)


_OPERATIONS = {
    word(operation): operation for operation in Operation if operation is not Operation.ANY
}


def _host(text: str) -> str:
    if not is_host(text):
        raise InvalidRequest(f"{text!r} is not an IP address. ACLs do not support host names.")
    return text


_OPERATION_LIST = ParsedValue("operation,…", _operations)
_PRINCIPAL = ParsedValue("user", principal_of)
_HOST = ParsedValue("address", _host)


def _resource_options[Command: Callable[..., object]](command: Command) -> Command:
    """Add the resource selection options to a command."""
    for option in reversed(
        (
            click.option(
                "--topic",
                multiple=True,
                metavar="NAME",
                help="The topic name, or * for all topics.",
            ),
            click.option("--group", multiple=True, metavar="NAME", help="A consumer group."),
            click.option(
                "--transactional-id", multiple=True, metavar="ID", help="A transactional id."
            ),
            click.option("--cluster", is_flag=True, help="Select the cluster resource."),
            click.option("--prefixed", is_flag=True, help="Treat the names as prefixes."),
        )
    ):
        command = option(command)
    return command


def _resources(
    topic: Sequence[str], group: Sequence[str], transactional_id: Sequence[str], *, cluster: bool
) -> list[_Resource]:
    return [
        *((ResourceType.TOPIC, name) for name in topic),
        *((ResourceType.GROUP, name) for name in group),
        *((ResourceType.TRANSACTIONAL_ID, name) for name in transactional_id),
        *([(ResourceType.CLUSTER, CLUSTER_NAME)] if cluster else ()),
    ]


@click.group()
@broker_option
@json_option
def acls(**_of_commands: object) -> None:
    """List, add and remove access control lists (ACLs)."""
    warn_of_unused_json()


@acls.command(name="list")
@click.option("--topic", multiple=True, metavar="NAME", help="List only the ACLs of this topic.")
@click.option(
    "--group", multiple=True, metavar="NAME", help="List only the ACLs of this consumer group."
)
@click.option(
    "--principal", multiple=True, type=_PRINCIPAL, help="List only the ACLs of this user."
)
@broker_option
@json_option
def list_acls(
    *,
    topic: Sequence[str],
    group: Sequence[str],
    principal: Sequence[str],
    broker: Brokers,
    as_json: bool,
) -> None:
    """List the ACLs. Each filter can be repeated."""
    resources = _resources(topic, group, (), cluster=False)
    filters = _filters([(kind, name, PatternType.MATCH) for kind, name in resources], principal)

    async def act(cluster: Cluster) -> None:
        listed = [await client.acls(cluster, acl_filter) for acl_filter in filters]
        _say(dict.fromkeys(itertools.chain.from_iterable(listed)), as_json=as_json)

    run_with_cluster(broker, act)


def _filters(
    patterns: Sequence[tuple[ResourceType, str | None, PatternType]],
    principals: Sequence[str | None],
) -> list[AclFilter]:
    """Return a filter for each resource and principal. An empty list stands for any."""
    patterns, principals = (
        patterns or [(ResourceType.ANY, None, PatternType.ANY)],
        principals or [None],
    )
    return [AclFilter(*pattern, user) for pattern in patterns for user in principals]


@acls.command()
@_resource_options
@click.option(
    "--principal",
    multiple=True,
    type=_PRINCIPAL,
    required=True,
    help="The user name, or * for all users.",
)
@click.option("--allow", type=_OPERATION_LIST, help="The operations to allow, such as read,write.")
@click.option(
    "--deny",
    type=_OPERATION_LIST,
    help="The operations to deny. This overrides ACLs that allow them.",
)
@click.option(
    "--host",
    multiple=True,
    type=_HOST,
    default=[ANYTHING],
    help="Apply only to connections from this IP address.",
)
@broker_option
def add(
    *,
    topic: Sequence[str],
    group: Sequence[str],
    transactional_id: Sequence[str],
    cluster: bool,
    prefixed: bool,
    principal: Sequence[str],
    allow: Sequence[Operation] | None,
    deny: Sequence[Operation] | None,
    host: Sequence[str],
    broker: Brokers,
) -> None:
    """Allow or deny operations on resources for a user. Each option can be repeated."""
    resources = _resources(topic, group, transactional_id, cluster=cluster)
    rules = [(Permission.ALLOW, operation) for operation in allow or ()]
    rules += [(Permission.DENY, operation) for operation in deny or ()]
    if not resources:
        raise click.UsageError(
            "Specify a resource: --topic, --group, --transactional-id or --cluster."
        )
    if not rules:
        raise click.UsageError("Specify operations with --allow or --deny.")
    _check_operations([kind for kind, _ in resources], [operation for _, operation in rules])
    _check_prefix(resources)
    added = [
        Acl(kind, name, _pattern(kind, prefixed=prefixed), user, source, operation, permission)
        for (kind, name), (permission, operation) in itertools.product(resources, rules)
        for user, source in itertools.product(principal, host)
    ]

    async def act(joined: Cluster) -> None:
        await client.add_acls(joined, added)
        _say(added, as_json=False)

    run_with_cluster(broker, act)


def _check_operations(kinds: Sequence[ResourceType], operations: Iterable[Operation]) -> None:
    """Raise UsageError for an operation that applies to none of the resource types."""
    applicable = operations_on(*kinds)
    for operation in operations:
        if operation not in applicable:
            kind_names = " or ".join(dict.fromkeys(word(kind) for kind in kinds))
            raise click.UsageError(
                f"The operation {word(operation)} does not apply to a {kind_names}. Use "
                f"{', '.join(map(word, applicable))}."
            )


def _check_prefix(resources: Iterable[tuple[ResourceType, str]]) -> None:
    if all(kind == ResourceType.CLUSTER for kind, _ in resources):
        refuse_if_given("--prefixed", "without --topic, --group or --transactional-id")


def _pattern(kind: ResourceType, *, prefixed: bool) -> PatternType:
    return (
        PatternType.PREFIXED if prefixed and kind != ResourceType.CLUSTER else PatternType.LITERAL
    )


@acls.command()
@_resource_options
@click.option("--principal", multiple=True, type=_PRINCIPAL, help="The user. Can be repeated.")
@click.option("--all", "every", is_flag=True, help="Remove all ACLs.")
@broker_option
def remove(
    *,
    topic: Sequence[str],
    group: Sequence[str],
    transactional_id: Sequence[str],
    cluster: bool,
    prefixed: bool,
    principal: Sequence[str],
    every: bool,
    broker: Brokers,
) -> None:
    """Remove ACLs by resource, by user, or by both."""
    resources = _resources(topic, group, transactional_id, cluster=cluster)
    if every == bool(resources or principal):
        raise click.UsageError("Specify a resource, --principal or --all.")
    _check_prefix(resources)
    patterns = [(kind, name, _pattern(kind, prefixed=prefixed)) for kind, name in resources]
    filters = _filters(patterns, principal)

    async def act(joined: Cluster) -> None:
        removed = [await client.remove_acls(joined, acl_filter) for acl_filter in filters]
        _say(itertools.chain.from_iterable(removed), as_json=False)

    run_with_cluster(broker, act)


def _say(entries: Iterable[Acl], *, as_json: bool) -> None:
    rows = [_row(acl) for acl in entries]
    if as_json:
        say_json(rows)
    else:
        titles = ("RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "HOST", "PERMISSION", "OPERATION")
        say_table(titles, [tuple(row.values()) for row in rows])


def _row(acl: Acl) -> dict[str, Json]:
    return {
        "resource": word(acl.resource_type),
        "name": acl.resource_name,
        "pattern": word(acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "permission": word(acl.permission),
        "operation": word(acl.operation),
    }
