"""Plans to delete a user. Brokers keep a user's ACLs and quotas, so a plan accounts for them."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.client.changes import acls, quotas
from tidings.client.changes.plan import Plan
from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.quotas import Quota, change_quota
from tidings.client.quotas import quotas as all_quotas
from tidings.client.users import delete_user, users
from tidings.errors import InvalidRequest
from tidings.inputs.quantities import counted
from tidings.protocol.security.acls import Acl, AclFilter
from tidings.protocol.security.principal import user

HIDDEN_QUOTAS = "Any quotas of the user stay, because you may not see them."


class MissingUser(InvalidRequest):
    """The user does not exist."""


class UserRules(NamedTuple):
    """The ACLs and quotas that name a user, who need not exist."""

    acls: Sequence[Acl]
    quotas: Sequence[Quota] | None
    """None if the client may not see them."""


@dataclass(frozen=True, kw_only=True)
class UserDeletion(Plan):
    """A plan with the rules that the user has before the deletion."""

    rules: UserRules


async def rules_of(cluster: Cluster, name: str) -> UserRules:
    """Return a user's ACLs, and the quotas of that user with any client id."""
    own_acls: Sequence[Acl] = []
    own_quotas: Sequence[Quota] | None = []
    if cluster.first.serves("describe_acls"):
        own_acls = await acls.stored_acls(cluster, AclFilter(principal=user(name))) or []
    try:
        if cluster.first.serves("describe_client_quotas"):
            own_quotas = [q for q in await all_quotas(cluster) if q.clients.get("user") == name]
    except BrokerRefused as refused:
        if refused.code is not ErrorCode.cluster_authorization_failed:
            raise
        own_quotas = None
    return UserRules(own_acls, own_quotas)


async def plan_user_deletion(
    cluster: Cluster, name: str, *, with_acls: bool = False, with_quotas: bool = False
) -> UserDeletion:
    """Plan to delete a user's passwords, and optionally the user's ACLs and quotas.

    Raises:
        MissingUser: The user does not exist.
        BrokerRefused: The client may not see the users.
    """
    mechanisms = (await users(cluster)).get(name)
    if mechanisms is None:
        raise MissingUser(f"User {name} does not exist.")
    rules = await rules_of(cluster, name)
    own_quotas = rules.quotas or []

    async def act() -> AsyncIterator[str]:
        await delete_user(cluster, name, mechanisms)
        yield f"Deleted {name}."
        async for sentence in acls.remove_each(cluster, rules.acls if with_acls else []):
            yield sentence
        for quota in own_quotas if with_quotas else []:
            await change_quota(cluster, quota.clients, dict.fromkeys(quota.limits))
            yield f"Removed the quota of {quotas.clients_in_words(quota.clients)}."

    words = [f"{name} will be disconnected, and can no longer log in."]
    for noun, found, removes in ("ACL", rules.acls, with_acls), ("quota", own_quotas, with_quotas):
        if found:
            fate = "be removed" if removes else "stay, and apply to a new user with this name"
            words.append(f"{counted(len(found), noun)} will {fate}.")
    if rules.quotas is None:
        words.append(HIDDEN_QUOTAS)
    return UserDeletion(
        words,
        act,
        (mechanisms, rules),
        lines=[*map(acls.line_of, rules.acls), *map(quotas.line_of, own_quotas)],
        rules=rules,
    )
