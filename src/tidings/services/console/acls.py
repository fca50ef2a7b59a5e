"""Lists, adds and removes ACLs."""

import itertools
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tidings.client import acls as client
from tidings.client.acls import operations_on, principal_of, word
from tidings.client.changes.acls import exactly, line_of, remove_each, stored_acls
from tidings.client.changes.plan import Plan, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.search import Search
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import counted
from tidings.protocol.security.acls import (
    ANYTHING,
    CLUSTER_NAME,
    OPERATIONS_OF,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    is_host,
)
from tidings.services.connection_pool import ConnectionPool
from tidings.services.console.cache import TimedCache
from tidings.services.console.changes import Change, carry_out
from tidings.services.console.responses import JsonResponse, body_of, number_of
from tidings.services.visitors import PerVisitor

COUNT_MAX = 200
"""The maximum number of rules in a response."""

LISTED_MAX = 30
"""The maximum number of users, and of names, in a new rule."""

RESOURCES = {word(kind): kind for kind in OPERATIONS_OF}
"""The resource types that a rule can apply to."""

_OPERATIONS = {
    word(operation): operation for operation in Operation if operation is not Operation.ANY
}


class Rule(msgspec.Struct, forbid_unknown_fields=True):
    """A group of ACLs that differ only in their operation."""

    principal: str
    """The principal. The prefix `User:` is optional."""
    operations: list[str]
    resource: str
    name: str = CLUSTER_NAME
    is_prefix: bool = False
    """Whether the rule applies to all resources whose names start with `name`."""
    host: str = ANYTHING
    is_denied: bool = False


class Rules(Change):
    """Rules to add or to remove."""

    rules: list[Rule]


def routes(pool: ConnectionPool) -> list[Route]:
    """Return the routes of this module."""
    caches = PerVisitor(TimedCache[list[Rule] | None])

    async def listed(request: Request) -> Response:
        """Return one page of the rules that match a search. `"User:NAME"` finds only that user."""
        text, begin = request.query_params.get("find", ""), number_of(request, "from") or 0
        async with pool.cluster() as cluster:
            rules = await caches.own().get(lambda: _rules(cluster, AclFilter()))
        if rules and (principal := re.fullmatch(r'"(User:.*)"', text)):
            rules, text = [rule for rule in rules if rule.principal == principal[1]], ""
        return JsonResponse(_rules_json(rules, Search(text), begin))

    async def concerning(request: Request) -> Response:
        """Return the rules that apply to a topic."""
        topic = request.path_params["topic"]
        acl_filter = AclFilter(ResourceType.TOPIC, topic, PatternType.MATCH)
        async with pool.cluster() as cluster:
            return JsonResponse(_rules_json(await _rules(cluster, acl_filter)))

    def changing(planner: Callable[[Cluster, Rules], Awaitable[Plan]], method: str) -> Route:
        async def handle(request: Request) -> Response:
            change = await body_of(request, Rules)
            async with pool.cluster() as cluster:
                response = await carry_out(change, await planner(cluster, change))
            caches.clear()
            return response

        return Route("/api/acls", handle, methods=[method])

    return [
        Route("/api/acls", listed),
        changing(_addition, "POST"),
        changing(_removal, "DELETE"),
        Route("/api/topics/{topic}/acls", concerning),
    ]


async def _addition(cluster: Cluster, change: Rules) -> Plan:
    acls = [acl for typed in change.rules for rule in _as_meant(typed) for acl in _acls_of(rule)]

    async def act() -> AsyncIterator[str]:
        await client.add_acls(cluster, acls)
        yield f"Added {counted(len(acls), 'ACL')}."

    denies = any(acl.permission is Permission.DENY for acl in acls)
    words = ["This takes rights away, even if other ACLs allow them."] if denies else []
    return Plan(words, act, destroys=denies, lines=[*map(line_of, acls)])


async def _removal(cluster: Cluster, change: Rules) -> Plan:
    """Plan to remove the ACLs that make up some rules, and no others."""
    acls: list[Acl] = []
    for acl in itertools.chain.from_iterable(map(_acls_of, change.rules)):
        acls += await client.acls(cluster, exactly(acl))
    if not acls:
        return nothing_to_do("These ACLs have already been removed.")
    denies = any(acl.permission is Permission.DENY for acl in acls)
    effect = "Other ACLs may then allow access." if denies else "Other ACLs may still allow access."
    words = [f"{counted(len(acls), 'ACL')} will be removed.", effect]
    return Plan(words, partial(remove_each, cluster, acls), acls, lines=[*map(line_of, acls)])


async def _rules(cluster: Cluster, acl_filter: AclFilter) -> list[Rule] | None:
    acls = await stored_acls(cluster, acl_filter)
    return None if acls is None else list(_joined(acls))


def _joined(acls: Iterable[Acl]) -> Iterator[Rule]:
    def without_operation(acl: Acl) -> tuple[object, ...]:
        fields = msgspec.structs.astuple(acl)
        return acl.principal, *fields[:5], acl.permission

    ordered = sorted(acls, key=lambda acl: (without_operation(acl), acl.operation))
    for _, group in itertools.groupby(ordered, without_operation):
        group_acls = list(group)
        yield Rule(
            group_acls[0].principal,
            [word(acl.operation) for acl in group_acls],
            word(group_acls[0].resource_type),
            group_acls[0].resource_name,
            group_acls[0].pattern_type is PatternType.PREFIXED,
            group_acls[0].host,
            group_acls[0].permission is Permission.DENY,
        )


def _rules_json(
    rules: Sequence[Rule] | None, words: Search | None = None, begin: int = 0
) -> object:
    matching = [rule for rule in rules or () if words is None or words.matches(_text_of(rule))]
    return {
        "acls": matching[begin : begin + COUNT_MAX],
        "count": len(matching),
        "is_checked": rules is not None,
        "operations": {
            name: [word(operation) for operation in operations_on(kind)]
            for name, kind in RESOURCES.items()
        },
    }


def _text_of(rule: Rule) -> str:
    parts = [rule.principal, *rule.operations, rule.resource, rule.name, rule.host]
    return "\n".join(parts)


def _as_meant(typed: Rule) -> Iterator[Rule]:
    """Yield a rule for each user and name in lists such as `orders, pay-*`.

    Raises:
        InvalidRequest: A name would match nothing.
    """
    # The name of a certificate has commas of its own.
    principals = [typed.principal.strip()] if "=" in typed.principal else _items(typed.principal)
    for principal, item in itertools.product(principals, _items(typed.name)):
        name = item if item == ANYTHING else item.removesuffix("*")
        if "*" in name and item != ANYTHING:
            raise InvalidRequest(f"{item!r} would match nothing: * can only end a name.")
        if typed.resource == "topic" and not re.fullmatch(r"[\w.-]+|\*", name, re.ASCII):
            raise InvalidRequest(f"{item!r} cannot name a topic. Separate names with commas.")
        is_prefix = typed.is_prefix or name != item
        yield msgspec.structs.replace(
            typed, principal=principal, name=name, is_prefix=is_prefix, host=typed.host.strip()
        )


def _items(text: str) -> list[str]:
    items = [item.strip() for item in text.split(",") if item.strip()]
    if not 0 < len(items) <= LISTED_MAX:
        raise InvalidRequest(f"Enter between 1 and {LISTED_MAX} users, and as many names.")
    return items


def _acls_of(rule: Rule) -> Iterator[Acl]:
    """Yield the ACLs of a rule.

    Raises:
        InvalidRequest: A value is invalid, so the ACL would have no effect.
    """
    kind = RESOURCES.get(rule.resource)
    if kind is None:
        raise InvalidRequest(
            f"Unknown resource type {rule.resource!r}. Use one of: {', '.join(RESOURCES)}."
        )
    if not is_host(rule.host):
        raise InvalidRequest(f"{rule.host!r} is not an IP address. ACLs do not support host names.")
    if not rule.principal or not rule.operations:
        raise InvalidRequest("An ACL requires a user and an operation.")
    for name in rule.operations:
        operation = _OPERATIONS.get(name)
        if operation not in operations_on(kind):
            raise InvalidRequest(f"The operation {name} does not apply to a {rule.resource}.")
        yield Acl(
            kind,
            rule.name,
            PatternType.PREFIXED if rule.is_prefix else PatternType.LITERAL,
            principal_of(rule.principal),
            rule.host,
            operation,
            Permission.DENY if rule.is_denied else Permission.ALLOW,
        )
