"""The identity of a connection's client, for ACLs and quotas."""

from typing import NamedTuple

from tidings.errors import InvalidRequest

USER = "User"
"""The only type of principal, as in Kafka."""


def user(name: str) -> str:
    """Return the principal of a user, as ACLs name it."""
    return f"{USER}:{name}"


ANONYMOUS = user("ANONYMOUS")
"""The principal of clients without a login or certificate."""


class Client(NamedTuple):
    """The properties of a client that ACLs match."""

    host: str
    """Its IP address."""

    principal: str = ANONYMOUS
    """`User:` and its name. A login replaces it."""

    @property
    def user(self) -> str:
        """Its name for quotas."""
        return self.principal.partition(":")[2]


def read_principals(text: str) -> tuple[str, ...]:
    """Return the principals in a list. Semicolons separate them, because names may contain commas.

    Raises:
        InvalidRequest: One of them does not begin with `User:`.
    """
    principals = tuple(part.strip() for part in text.split(";") if part.strip())
    for principal in principals:
        if not principal.startswith(f"{USER}:") or principal == f"{USER}:":
            raise InvalidRequest(f"{principal!r} is not a principal. Use {USER}:NAME;{USER}:OTHER.")
    return principals
