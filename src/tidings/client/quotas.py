"""Describes and changes client quotas."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from tidings.client.cluster import Cluster
from tidings.client.errors import check

if TYPE_CHECKING:
    from tidings.client.messages import AlterClientQuotasRequestEntry

type Clients = Mapping[str, str | None]
"""A quota entity: `user`, `client-id` or `ip`, each with a name or None for the default."""


class Quota(NamedTuple):
    """The quotas of one entity."""

    clients: dict[str, str | None]
    limits: dict[str, float]
    """The quota values, keyed by Kafka's quota names, such as `producer_byte_rate`."""


async def quotas(cluster: Cluster) -> list[Quota]:
    """Return all quotas, sorted by entity.

    Raises:
        BrokerRefused: The user may not see them.
        Unavailable: A broker did not respond.
    """
    response = await cluster.first.ask("describe_client_quotas", components=[], strict=False)
    check("the quotas", response.error_code, response.error_message)
    listed = [
        Quota(
            {part.entity_type: part.entity_name for part in entry.entity},
            {quota.key: quota.value for quota in entry.values},
        )
        for entry in response.entries or ()
    ]
    return sorted(
        listed, key=lambda quota: [(kind, name or "") for kind, name in quota.clients.items()]
    )


async def change_quota(
    cluster: Cluster, clients: Clients, limits: Mapping[str, float | None]
) -> None:
    """Set an entity's quotas, removing those whose value is None. Other quotas are unchanged.

    Raises:
        BrokerRefused: A quota is invalid, or the user is not authorized. Nothing was changed.
        Unavailable: The broker did not respond.
    """
    entry: AlterClientQuotasRequestEntry = {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in clients.items()],
        "ops": [
            {"key": name, "value": value or 0.0, "remove": value is None}
            for name, value in limits.items()
        ],
    }
    connection = await cluster.controller()
    response = await connection.ask("alter_client_quotas", entries=[entry], validate_only=False)
    (result,) = response.entries
    check("the quota", result.error_code, result.error_message)
