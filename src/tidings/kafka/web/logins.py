"""Decides for every HTTP service whether a visitor is still logged in.

Nothing that a visitor has obtained outlives the password: tokens, signing keys, streams and
consumer instances all end when the user is deleted or gets a new password. Permissions are never
part of a login; they are checked against the current ACLs at each use.
"""

from tidings.kafka.broker import Broker
from tidings.web.users import Login, User


async def is_valid(broker: Broker, login: Login) -> bool:
    """Whether a user exists, and still has the password that a login is based on.

    The caller must have verified the signature of a `Grant`.
    """
    if isinstance(login, User):
        return await broker.passwords.verify(login.name, login.password)
    if broker.users.version_of(login.name) < login.password_version:
        # The broker that issued the grant may be ahead of this one.
        await broker.catch_up()
    return 0 < login.password_version == broker.users.version_of(login.name)
