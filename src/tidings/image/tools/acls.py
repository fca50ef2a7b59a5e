"""`kafka-acls`."""

import itertools
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

import click
from msgspec.structs import astuple

from tidings.cli.output import say
from tidings.client import acls as acl_client
from tidings.client.cluster import Cluster
from tidings.image.tools.command import Tool, check_options, given_options, one_of, say_fields
from tidings.image.tools.connection import ToolClient, client_options
from tidings.protocol.security.acls import (
    ANYTHING,
    CLUSTER_NAME,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)

_Names = tuple[str, ...]

_RESOURCE_OPTIONS = {
    "topic": ResourceType.TOPIC,
    "group": ResourceType.GROUP,
    "transactional_id": ResourceType.TRANSACTIONAL_ID,
    "delegation_token": ResourceType.DELEGATION_TOKEN,
    "user_principal": ResourceType.USER,
}

_ROLES: dict[str, dict[ResourceType, tuple[Operation, ...]]] = {
    "--producer": {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
    },
    "--consumer": {
        ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE),
        ResourceType.GROUP: (Operation.READ,),
    },
    "--idempotent": {ResourceType.CLUSTER: (Operation.IDEMPOTENT_WRITE,)},
}
"""The operations that each shorthand allows, by resource type."""

_REQUIREMENTS = {
    "--producer": ("--topic",),
    "--consumer": ("--topic", "--group"),
    "--idempotent": ("--producer",),
    "--allow-host": ("--allow-principal",),
    "--deny-host": ("--deny-principal",),
}

_ENTRY_OPTIONS = ("--allow-principal", "--deny-principal", "--allow-host", "--deny-host")

_ACTIONS_OF_OPTIONS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys((*_ROLES, *_ENTRY_OPTIONS, "--operation"), ("--add", "--remove")),
    "--principal": ("--list",),
}

_OPERATIONS = {item.name.replace("_", ""): item for item in Operation if item is not Operation.ANY}


class _Resource(NamedTuple):
    kind: ResourceType
    name: str
    pattern: PatternType

    def __str__(self) -> str:
        return (
            f"ResourcePattern(resourceType={self.kind.name}, name={self.name}, "
            f"patternType={self.pattern.name})"
        )


class _Entry(NamedTuple):
    principal: str
    host: str
    operation: Operation
    permission: Permission

    def on(self, resource: _Resource) -> Acl:
        return Acl(*resource, self.principal, self.host, self.operation, self.permission)

    def __str__(self) -> str:
        return (
            f"(principal={self.principal}, host={self.host}, operation={self.operation.name}, "
            f"permissionType={self.permission.name})"
        )


def _principals(_: click.Context, __: click.Parameter, texts: _Names) -> _Names:
    for text in texts:
        if ":" not in text:
            raise click.BadParameter(f"Use TYPE:NAME, such as User:{text}.")
    return tuple(text.strip() for text in texts)


def _operations(_: click.Context, __: click.Parameter, texts: _Names) -> list[Operation]:
    try:
        return [_OPERATIONS[text.strip().upper().replace("_", "")] for text in texts]
    except KeyError as error:
        raise click.BadParameter(f"{error} is not one of {', '.join(_OPERATIONS)}.") from None


@click.command(cls=Tool)
@click.option("--list", is_flag=True, expose_value=False)
@click.option("--add", is_flag=True, expose_value=False)
@click.option("--remove", is_flag=True, expose_value=False)
@click.option("--topic", multiple=True)
@click.option("--group", multiple=True)
@click.option("--transactional-id", multiple=True)
@click.option("--delegation-token", multiple=True)
@click.option("--user-principal", multiple=True)
@click.option("--cluster", is_flag=True, expose_value=False)
@click.option(
    "--resource-pattern-type",
    type=click.Choice([item.name for item in PatternType], case_sensitive=False),
    default="LITERAL",
)
@click.option("--operation", "operations", multiple=True, callback=_operations)
@click.option("--producer", is_flag=True, expose_value=False)
@click.option("--consumer", is_flag=True, expose_value=False)
@click.option("--idempotent", is_flag=True, expose_value=False)
@click.option("--allow-principal", multiple=True, callback=_principals)
@click.option("--deny-principal", multiple=True, callback=_principals)
@click.option("--allow-host", multiple=True)
@click.option("--deny-host", multiple=True)
@click.option("--principal", "listed_principals", multiple=True, callback=_principals)
@click.option("--force", is_flag=True, help="Remove without asking.")
@client_options()
def kafka_acls(
    *,
    resource_pattern_type: str,
    operations: Sequence[Operation],
    allow_principal: _Names,
    deny_principal: _Names,
    allow_host: _Names,
    deny_host: _Names,
    listed_principals: _Names,
    force: bool,
    client: ToolClient,
    **names: _Names,
) -> None:
    """List, add or remove ACLs. See also `tidings acls`."""
    action = one_of("--list", "--add", "--remove")
    check_options(action, _ACTIONS_OF_OPTIONS)
    resources = _resources(names, PatternType[resource_pattern_type])
    if action == "--list":
        client.run(lambda cluster: _list(cluster, resources, listed_principals))
        return
    subjects = [
        (principal, host.strip(), permission)
        for permission, principals, hosts in (
            (Permission.ALLOW, allow_principal, allow_host),
            (Permission.DENY, deny_principal, deny_host),
        )
        for principal, host in itertools.product(principals, hosts or [ANYTHING])
    ]
    _check_change(action, resources, has_principals=bool(subjects))
    entries = {
        resource: sorted(
            {
                _Entry(principal, host, operation, permission)
                for operation in _operations_on(resource.kind, operations)
                for principal, host, permission in subjects
            }
        )
        for resource in resources
    }
    if action == "--add":
        client.run(lambda cluster: _add(cluster, entries))
    else:
        confirmed = {key: value for key, value in entries.items() if force or _confirm(key, value)}
        client.run(lambda cluster: _remove(cluster, confirmed))


def _resources(names: Mapping[str, _Names], pattern: PatternType) -> list[_Resource]:
    resources = [
        _Resource(kind, name if kind is ResourceType.TRANSACTIONAL_ID else name.strip(), pattern)
        for option, kind in _RESOURCE_OPTIONS.items()
        for name in names[option]
    ]
    given = given_options()
    if "--cluster" in given and pattern is not PatternType.LITERAL:
        raise click.UsageError("--cluster requires --resource-pattern-type literal.")
    if "--cluster" in given or "--idempotent" in given:
        resources.append(_Resource(ResourceType.CLUSTER, CLUSTER_NAME, PatternType.LITERAL))
    return list(dict.fromkeys(resources))


def _check_change(action: str, resources: Sequence[_Resource], *, has_principals: bool) -> None:
    given = given_options()
    if not resources:
        raise click.UsageError("Specify a resource, such as --topic, --group or --cluster.")
    for option, required in _REQUIREMENTS.items():
        if option in given and not all(name in given for name in required):
            raise click.UsageError(f"{option} requires {' and '.join(required)}.")
    has_role = any(role in given for role in _ROLES)
    if has_role and ("--operation" in given or "--deny-principal" in given):
        raise click.UsageError(
            "--producer and --consumer exclude --operation and --deny-principal."
        )
    # Kafka would remove all ACLs of the resource, whatever their operation.
    if not has_principals and (action == "--add" or has_role or "--operation" in given):
        raise click.UsageError("Specify --allow-principal or --deny-principal.")
    if action == "--add" and resources[0].pattern in (PatternType.ANY, PatternType.MATCH):
        raise click.UsageError("--add requires --resource-pattern-type literal or prefixed.")


def _operations_on(kind: ResourceType, named: Sequence[Operation]) -> Sequence[Operation]:
    """Return the operations that the options select for a resource type, or raise UsageError."""
    if roles := [_ROLES[option] for option in given_options() if option in _ROLES]:
        implied = [operation for role in roles for operation in role.get(kind, ())]
        if not implied:
            raise click.UsageError(
                f"--producer and --consumer grant nothing on a {kind.name} here. Use --operation."
            )
        return implied
    supported = acl_client.operations_on(kind)
    if any(operation not in supported for operation in named):
        names = ", ".join(operation.name for operation in supported)
        raise click.UsageError(f"ResourceType {kind.name} only supports operations [{names}]")
    return named or [Operation.ALL]


async def _list(cluster: Cluster, resources: Sequence[_Resource], principals: _Names) -> None:
    filters = [AclFilter(*resource) for resource in resources] or [AclFilter()]
    acls = sorted({acl for item in filters for acl in await acl_client.acls(cluster, item)})
    if not principals:
        _say_acls(acls)
    for principal in principals:
        say(f"ACLs for principal `{principal}`")
        _say_acls(acl for acl in acls if acl.principal == principal)


def _resource_of(acl: Acl) -> _Resource:
    return _Resource(acl.resource_type, acl.resource_name, acl.pattern_type)


def _say_acls(acls: Iterable[Acl]) -> None:
    for resource, its_acls in itertools.groupby(acls, _resource_of):
        say(f"Current ACLs for resource `{resource}`:")
        for acl in its_acls:
            say_fields("", str(_Entry(acl.principal, acl.host, acl.operation, acl.permission)))
        say("")


def _say_entries(entries: Sequence[_Entry]) -> None:
    for index, entry in enumerate(entries):
        say_fields("" if index else " ", str(entry))


async def _add(cluster: Cluster, entries: Mapping[_Resource, Sequence[_Entry]]) -> None:
    for resource, its_entries in entries.items():
        existing = await acl_client.acls(cluster, AclFilter(*resource))
        added = [entry for entry in its_entries if entry.on(resource) not in existing]
        for entry in its_entries:
            if entry not in added:
                say(f"Acl (pattern={resource}, entry={entry}) already exists.")
        if added:
            say(f"Adding ACLs for resource `{resource}`: ")
            _say_entries(added)
            say("")
            await acl_client.add_acls(cluster, [entry.on(resource) for entry in added])


def _confirm(resource: _Resource, entries: Sequence[_Entry]) -> bool:
    if entries:
        say("Are you sure you want to remove ACLs: ")
        _say_entries(entries)
        say(f" from resource filter `{resource}`? (y/n)")
    else:
        say(f"Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)")
    if not (answer := sys.stdin.readline()):
        raise click.ClickException("Nothing was removed. Add --force to remove without asking.")
    return answer.strip().lower() == "y"


async def _remove(cluster: Cluster, entries: Mapping[_Resource, Sequence[_Entry]]) -> None:
    for resource, its_entries in entries.items():
        filters = [AclFilter(*astuple(entry.on(resource))) for entry in its_entries]
        for acl_filter in filters or [AclFilter(*resource)]:
            await acl_client.remove_acls(cluster, acl_filter)
