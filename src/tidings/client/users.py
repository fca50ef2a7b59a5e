"""Manages the SCRAM users of any Kafka cluster.

The client salts and hashes the password, so the plaintext never leaves this process.
"""

import secrets
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.errors import check
from tidings.protocol.login.scram import ITERATIONS_MIN, SALT_BYTES, Scram, salted_password

if TYPE_CHECKING:
    from tidings.client.messages import (
        AlterUserScramCredentialsRequestDeletion,
        AlterUserScramCredentialsRequestUpsertion,
    )


async def users(cluster: Cluster) -> Mapping[str, Sequence[Scram]]:
    """Return all users with their SCRAM mechanisms.

    Raises:
        BrokerRefused: The client may not see them.
        Unavailable: A broker did not respond.
    """
    # Null and the empty list both mean all users. Kafka 4.2 never responds to null from a client
    # that it refuses, and kfake finds no users for the empty list.
    response = await cluster.first.ask("describe_user_scram_credentials", users=[])
    if not (response.error_code or response.results):
        response = await cluster.first.ask("describe_user_scram_credentials", users=None)
    check("the users", response.error_code, response.error_message)
    return {
        user_result.user: [
            scram
            for scram in Scram
            if scram.number in [info.mechanism for info in user_result.credential_infos]
        ]
        for user_result in sorted(response.results, key=lambda result: result.user)
        if user_result.error_code == ErrorCode.none
    }


async def set_password(
    cluster: Cluster,
    name: str,
    password: str,
    mechanisms: Sequence[Scram] = tuple(Scram),
    iterations: int = ITERATIONS_MIN,
) -> None:
    """Create a user, or change the password.

    Raises:
        BrokerRefused: The client is not authorized, or the name is refused.
        Unavailable: A broker did not respond.
    """
    for scram in mechanisms:
        salt = secrets.token_bytes(SALT_BYTES)
        upsertion: AlterUserScramCredentialsRequestUpsertion = {
            "name": name,
            "mechanism": scram.number,
            "iterations": iterations,
            "salt": salt,
            "salted_password": salted_password(scram, password, salt, iterations),
        }
        # A request can name a user only once.
        await _alter(cluster, name, upsertions=[upsertion])


async def delete_user(cluster: Cluster, name: str, mechanisms: Sequence[Scram]) -> None:
    """Delete a user's credentials for the given SCRAM mechanisms.

    Raises:
        BrokerRefused: The client is not authorized, or another client deleted the user first.
        Unavailable: The broker did not respond.
    """
    for scram in mechanisms:
        await _alter(cluster, name, deletions=[{"name": name, "mechanism": scram.number}])


async def _alter(
    cluster: Cluster,
    name: str,
    *,
    deletions: Sequence[AlterUserScramCredentialsRequestDeletion] = (),
    upsertions: Sequence[AlterUserScramCredentialsRequestUpsertion] = (),
) -> None:
    response = await cluster.first.ask(
        "alter_user_scram_credentials", deletions=deletions, upsertions=upsertions
    )
    for result in response.results:
        check(f"user {name}", result.error_code, result.error_message)
