"""Describing and altering SCRAM credentials, and their storage in the journal."""

from collections.abc import Sequence
from typing import Any

import pytest

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.broker import Broker
from tidings.kafka.security.users import NAME_CHARACTERS_MAX
from tidings.protocol.login.scram import Scram, credential, salted_password

SALT = b"0123456789abcdef"


def upsertion(name: str, scram: Scram = Scram.SHA_256, **changes: Any) -> dict[str, Any]:
    salted = salted_password(scram, "secret", SALT, 4096)
    fields = {"name": name, "mechanism": scram.number, "iterations": 4096}
    return {**fields, "salt": SALT, "salted_password": salted, **changes}


def deletion(name: str, mechanism: int = 1) -> dict[str, Any]:
    return {"name": name, "mechanism": mechanism}


async def alter(
    broker: Broker, upsertions: Sequence[Any] = (), deletions: Sequence[Any] = ()
) -> dict[str, int]:
    response = await call(
        broker,
        "alter_user_scram_credentials",
        0,
        upsertions=upsertions,
        deletions=deletions,
    )
    return {result.user: result.error_code.value for result in response.results}


async def describe(broker: Broker, *names: str) -> dict[str, Any]:
    users = [{"name": name} for name in names] or None
    response = await call(broker, "describe_user_scram_credentials", 0, users=users)
    return {
        result.user: result.error_code.value
        or [(info.mechanism, info.iterations) for info in result.credential_infos]
        for result in response.results
    }


@on_virtual_time
async def test_credentials_are_stored_per_mechanism() -> None:
    async with single_broker() as broker:
        assert await describe(broker) == {}
        assert await alter(broker, [upsertion("bob"), upsertion("amy", Scram.SHA_512)]) == {
            "bob": 0,
            "amy": 0,
        }
        assert await alter(broker, [upsertion("bob", Scram.SHA_512, iterations=5000)]) == {"bob": 0}
        assert await describe(broker) == {"amy": [(2, 4096)], "bob": [(1, 4096), (2, 5000)]}
        assert await describe(broker, "bob", "eve") == {"bob": [(1, 4096), (2, 5000)], "eve": 91}
        salted = salted_password(Scram.SHA_256, "secret", SALT, 4096)
        stored_credential = broker.users.find(Scram.SHA_256, "bob")
        assert stored_credential == credential(Scram.SHA_256, salted, SALT, 4096)
        stored = b"".join(document.content for document in broker.log.state.shared.by_name.values())
        assert salted not in stored
        assert await alter(broker, deletions=[deletion("bob"), deletion("amy", 2)]) == {
            "bob": 0,
            "amy": 0,
        }
        assert await describe(broker) == {"bob": [(2, 5000)]}


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (upsertion("x", iterations=4095), 93),
        (upsertion("x", iterations=16385), 93),
        (upsertion(""), 93),
        (upsertion("x" * (NAME_CHARACTERS_MAX + 1)), 93),
        (upsertion("x", salt=b"s" * 1025), 93),
        (upsertion("x", salted_password=b""), 93),
        (upsertion("x", mechanism=0), 33),
        (upsertion("x", mechanism=3), 33),
    ],
)
@on_virtual_time
async def test_invalid_credential_does_not_affect_other_users(change: Any, code: int) -> None:
    async with single_broker() as broker:
        assert await alter(broker, [change, upsertion("good")]) == {change["name"]: code, "good": 0}
        assert await describe(broker) == {"good": [(1, 4096)]}


@pytest.mark.parametrize(
    "change",
    [
        upsertion("x", salted_password=b"eighteen bytes...."),
        upsertion("x", salted_password=b"s" * 1000),
        upsertion("x", salt=b""),
        upsertion("x" * NAME_CHARACTERS_MAX),
        upsertion("a=b,c\n é"),
    ],
)
@on_virtual_time
async def test_unusual_credentials_are_accepted_as_in_kafka(change: Any) -> None:
    async with single_broker() as broker:
        assert await alter(broker, [change]) == {change["name"]: 0}
        assert await describe(broker) == {change["name"]: [(1, 4096)]}
        assert await alter(broker, deletions=[deletion(change["name"])]) == {change["name"]: 0}
        assert await describe(broker) == {}


@pytest.mark.parametrize(
    ("deletions", "upsertions", "code"),
    [
        # The codes match Apache Kafka 4.2.
        ([deletion("")], [], 93),
        ([deletion("bob", 7)], [], 33),
        ([deletion("eve", 1), deletion("eve", 2)], [], 91),
        ([deletion("eve")], [upsertion("eve")], 91),
        ([deletion("bob")], [upsertion("bob")], 92),
        ([], [upsertion("eve", mechanism=9), upsertion("eve")], 33),
        ([], [upsertion("eve"), upsertion("eve", iterations=1)], 92),
    ],
)
@on_virtual_time
async def test_first_error_for_a_user_is_reported(
    deletions: list[Any], upsertions: list[Any], code: int
) -> None:
    async with single_broker() as broker:
        await alter(broker, [upsertion("bob")])
        (error_code,) = (await alter(broker, upsertions, deletions)).values()
        assert error_code == code
        assert await describe(broker) == {"bob": [(1, 4096)]}


@on_virtual_time
async def test_unknown_and_duplicate_users_are_rejected() -> None:
    async with single_broker() as broker:
        duplicates = [upsertion("bob"), upsertion("bob", Scram.SHA_512)]
        assert await alter(broker, duplicates) == {"bob": 92}
        assert await alter(broker, [], [deletion("bob")]) == {"bob": 91}
        assert await describe(broker) == {}
        await alter(broker, [upsertion("bob")])
        assert await alter(broker, [], [deletion("bob", 2)]) == {"bob": 91}
        assert await describe(broker, "bob", "bob") == {"bob": 92}


@on_virtual_time
async def test_unknown_user_gets_a_plausible_and_stable_decoy_salt() -> None:
    async with single_broker() as broker:
        users = broker.users
        new = users.new_credentials("secret")
        await users.change("amy", new)
        decoy = users.find(Scram.SHA_256, "eve")
        assert (len(decoy.salt), decoy.iterations) == (32, 4096)
        for name in ("bob", "cid"):
            await alter(broker, [upsertion(name, iterations=8192)])
        later = users.find(Scram.SHA_256, "eve")
        assert (len(later.salt), later.iterations) == (len(SALT), 8192)
        assert decoy.salt.startswith(later.salt)
        assert users.find_any("eve")[0] is Scram.SHA_256
