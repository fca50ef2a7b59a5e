"""The identity of a connection's client, for ACLs and quotas."""

from typing import NamedTuple

from tidings.errors import InvalidRequest

USER = "User"
"""The only type of principal, as in Kafka."""


def user(name: str) -> str:
    """Return the principal for a user name, in the form used by ACLs (`User:name`)."""
    return f"{USER}:{name}"


ANONYMOUS = user("ANONYMOUS")
"""The principal of clients without a login or certificate."""


class Client(NamedTuple):
    """The client attributes that ACLs are matched against."""

    host: str
    """The client's IP address."""

    principal: str = ANONYMOUS
    """The client's principal, `User:name`. It is replaced when the client logs in."""

    @property
    def user(self) -> str:
        """The user name that quotas apply to."""
        return self.principal.partition(":")[2]


def read_principals(text: str) -> tuple[str, ...]:
    """Parse a list of principals, separated by semicolons because names may contain commas.

    Raises:
        InvalidRequest: A principal does not begin with `User:`.
    """
    principals = tuple(part.strip() for part in text.split(";") if part.strip())
    for principal in principals:
        if not principal.startswith(f"{USER}:") or principal == f"{USER}:":
            raise InvalidRequest(f"{principal!r} is not a principal. Use {USER}:NAME;{USER}:OTHER.")
    return principals
