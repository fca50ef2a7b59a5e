"""Plans to set and remove the limits of a quota."""

from collections.abc import AsyncIterator, Mapping

from tidings.client.changes.plan import Plan, nothing_to_do
from tidings.client.cluster import Cluster
from tidings.client.quotas import Clients, Quota, change_quota, quotas
from tidings.errors import InvalidRequest
from tidings.inputs.quotas import quota_in_words, read_quota
from tidings.protocol.security.acls import ANYTHING, is_host

_NOUNS = {
    "user": ("user", "users"),
    "client-id": ("client id", "client ids"),
    "ip": ("IP address", "IP addresses"),
}


async def plan_quota_change(
    cluster: Cluster, clients: Clients, limits: Mapping[str, str | None], *, asks: bool = True
) -> Plan:
    """Plan to change a quota. It needs a confirmation only if it replaces or removes a limit.

    `limits` has the values as the user has typed them, and None for those to remove. Without
    `asks`, the plan does not read the current limits, which requires another right.

    Raises:
        InvalidRequest: A limit or an IP address is invalid.
        BrokerRefused: The user may not see the quotas.
    """
    new = {name: None if text is None else read_quota(name, text) for name, text in limits.items()}

    async def act() -> AsyncIterator[str]:
        await change_quota(cluster, clients, new)
        for name, limit in new.items():
            yield f"{name} is {_in_words(name, limit)} now."

    if not asks:
        return Plan([], act)
    old = next((quota.limits for quota in await quotas(cluster) if quota.clients == clients), {})
    address = clients.get("ip")
    if not old and address is not None and (address == ANYTHING or not is_host(address)):
        raise InvalidRequest(f"{address!r} is not an IP address.")
    new = {name: limit for name, limit in new.items() if limit != old.get(name)}
    if not new:
        return nothing_to_do("The quota is already like that.")
    scope = f"This quota limits {clients_in_words(clients)}"
    if None in clients.values():
        scope += ", each separately, unless a more specific quota applies"
    words = [
        f"{name}: {_in_words(name, limit)}"
        + (f", instead of {_in_words(name, old[name])}." if name in old else ".")
        for name, limit in new.items()
    ]
    destroys = not old.keys().isdisjoint(new)
    return Plan([f"{scope}.", *words], act, sorted(old.items()), destroys)


def line_of(quota: Quota) -> str:
    """Describe a quota."""
    limits = (f"{name} {quota_in_words(name, limit)}" for name, limit in quota.limits.items())
    return f"Quota of {clients_in_words(quota.clients)}: {', '.join(limits)}"


def clients_in_words(clients: Clients) -> str:
    """Describe the clients of a quota, such as `the user ann with all client ids`."""
    parts = []
    for kind, name in sorted(clients.items(), reverse=True):  # The user comes first.
        one, many = _NOUNS.get(kind, (kind, kind))
        parts.append(f"all {many}" if name is None else f"the {one} {name}")
    return " with ".join(parts)


def _in_words(name: str, limit: float | None) -> str:
    return "not set" if limit is None else quota_in_words(name, limit)
