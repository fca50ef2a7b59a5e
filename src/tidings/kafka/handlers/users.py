"""DescribeUserScramCredentials and AlterUserScramCredentials, v0 (KIP-554).

Descriptions contain a user's SCRAM mechanisms, but never a salt or key. To change a credential, the
client sends the salted password, from which the broker derives the stored keys. Each user's change
succeeds or fails independently.
"""

from typing import TYPE_CHECKING, TypeIs

from kio.schema.errors import ErrorCode

from tidings.errors import InvalidRequest
from tidings.kafka.broker import Broker, Context
from tidings.kafka.handlers.refusal import (
    NO_ERROR,
    REFUSALS,
    ItemError,
    error_fields,
    lacking,
    repeated,
)
from tidings.kafka.security.rights import ALTER_CLUSTER, DESCRIBE_CLUSTER
from tidings.pacing import Pace

if TYPE_CHECKING:
    from tidings.kafka.messages import (
        AlterUserScramCredentialsRequest,
        AlterUserScramCredentialsRequestDeletion,
        AlterUserScramCredentialsRequestUpsertion,
        AlterUserScramCredentialsResponse,
        DescribeUserScramCredentialsRequest,
        DescribeUserScramCredentialsResponse,
        DescribeUserScramCredentialsResponseCredentialInfo,
        DescribeUserScramCredentialsResponseResult,
        ErrorFields,
    )
    from tidings.kafka.security.users import Users
    from tidings.protocol.login.scram import Credential, Scram


type _Alteration = (
    AlterUserScramCredentialsRequestDeletion | AlterUserScramCredentialsRequestUpsertion
)
type _Change = dict[Scram, Credential | None]


async def describe_user_scram_credentials(
    broker: Broker, context: Context, request: DescribeUserScramCredentialsRequest
) -> DescribeUserScramCredentialsResponse:
    """Return the mechanisms of the requested users, or of all users."""
    if not context.allows(DESCRIBE_CLUSTER):
        return {**error_fields(lacking(DESCRIBE_CLUSTER)), "results": []}
    await broker.catch_up()
    users = broker.users
    requested = [user.name for user in request.users or ()]
    duplicates = await repeated(requested)
    names = list(dict.fromkeys(requested)) or users.names()
    return {
        **NO_ERROR,
        "results": (_described(users, name, is_repeated=name in duplicates) for name in names),
    }


def _described(
    users: Users, name: str, *, is_repeated: bool
) -> DescribeUserScramCredentialsResponseResult:
    credentials = users.credentials(name)
    refusal = None
    if is_repeated:
        refusal = ItemError(ErrorCode.duplicate_resource, f"the user {name!r} is requested twice")
    elif not credentials:
        refusal = ItemError(
            ErrorCode.resource_not_found, f"the user {name!r} has no SCRAM credentials"
        )
    infos: list[DescribeUserScramCredentialsResponseCredentialInfo] = [
        {"mechanism": scram.number, "iterations": credential.iterations}
        for scram, credential in credentials.items()
    ]
    return {
        "user": name,
        **(NO_ERROR if refusal is None else error_fields(refusal)),
        "credential_infos": infos if refusal is None else [],
    }


async def alter_user_scram_credentials(
    broker: Broker, context: Context, request: AlterUserScramCredentialsRequest
) -> AlterUserScramCredentialsResponse:
    """Set and delete credentials."""
    alterations: tuple[_Alteration, ...] = (*request.deletions, *request.upsertions)
    if not context.allows(ALTER_CLUSTER):
        names = dict.fromkeys(alteration.name for alteration in alterations)
        fields = error_fields(lacking(ALTER_CLUSTER))
        return {"results": ({"user": name, **fields} for name in names)}
    await broker.catch_up()
    changes: dict[str, _Change | ItemError] = {}
    async for alteration in Pace().over(alterations):
        previous = changes.get(alteration.name)
        if not isinstance(previous, ItemError):
            changes[alteration.name] = _change(
                broker.users, alteration, is_repeated=previous is not None
            )
    return {
        "results": (
            {"user": name, **await _carry_out(broker.users, name, change)}
            for name, change in changes.items()
        )
    }


def _change(users: Users, alteration: _Alteration, *, is_repeated: bool) -> _Change | ItemError:
    """Convert a deletion or upsertion to a credential change, or return its error."""
    if is_repeated:
        return ItemError(
            ErrorCode.duplicate_resource,
            f"a request can change the user {alteration.name!r} only once",
        )
    try:
        scram = _scram(alteration.mechanism)
        _check_name(alteration.name)
        new = _credential(scram, alteration) if _is_upsertion(alteration) else None
    except ItemError as refusal:
        return refusal
    if new is None and scram not in users.credentials(alteration.name):
        return ItemError(
            ErrorCode.resource_not_found,
            f"the user {alteration.name!r} has no password for {scram}",
        )
    return {scram: new}


def _is_upsertion(alteration: _Alteration) -> TypeIs[AlterUserScramCredentialsRequestUpsertion]:
    return hasattr(alteration, "salt")


async def _carry_out(users: Users, name: str, change: _Change | ItemError) -> ErrorFields:
    """Apply a user's change, and return the result fields."""
    try:
        if isinstance(change, ItemError):
            raise change
        await users.change(name, change)
    except REFUSALS as refusal:
        return error_fields(refusal)
    return NO_ERROR


def _scram(number: int) -> Scram:
    """Return the SCRAM mechanism for a Kafka mechanism id."""
    # Imported lazily, so that a broker without security starts faster.
    from tidings.protocol.login.scram import Scram  # noqa: PLC0415

    for scram in Scram:
        if scram.number == number:
            return scram
    supported = ", ".join(f"{scram.number} ({scram})" for scram in Scram)
    raise ItemError(
        ErrorCode.unsupported_sasl_mechanism, f"unknown mechanism {number}; use {supported}"
    )


def _check_name(name: str) -> None:
    # Imported lazily, so that a broker without security starts faster.
    from tidings.kafka.security.users import check_name  # noqa: PLC0415

    try:
        check_name(name)
    except InvalidRequest as error:
        raise ItemError(ErrorCode.unacceptable_credential, str(error)) from error


def _credential(scram: Scram, upsertion: AlterUserScramCredentialsRequestUpsertion) -> Credential:
    """Derive the stored credential from a salted password. As in Kafka, any length is accepted."""
    # Imported lazily, so that a broker without security starts faster.
    from tidings.protocol.login.scram import (  # noqa: PLC0415
        ITERATIONS_MAX,
        ITERATIONS_MIN,
        SALT_BYTES_MAX,
        credential,
    )

    problem = None
    if not ITERATIONS_MIN <= upsertion.iterations <= ITERATIONS_MAX:
        problem = (
            f"iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}, not "
            f"{upsertion.iterations}"
        )
    elif len(upsertion.salt) > SALT_BYTES_MAX:
        problem = f"the salt has {len(upsertion.salt)} bytes (limit: {SALT_BYTES_MAX})"
    elif not upsertion.salted_password:
        problem = "the salted password is empty"
    if problem is not None:
        raise ItemError(ErrorCode.unacceptable_credential, problem)
    return credential(scram, upsertion.salted_password, upsertion.salt, upsertion.iterations)
