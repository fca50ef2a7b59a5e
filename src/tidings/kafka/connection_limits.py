"""The limits on a broker's connections, which clients can change while it runs."""

from collections.abc import Mapping
from ipaddress import ip_address

import msgspec

from tidings.errors import InvalidRequest
from tidings.inputs.config_type import split_list

_LOCALHOST = ("127.0.0.1", "::1")


class ConnectionLimits(msgspec.Struct, frozen=True):
    """The effective values of `max.connections` and the related configs."""

    total: int
    per_ip: int
    overrides: Mapping[str, int]
    """The limits that replace `per_ip`, by address."""
    per_s: int

    def of_host(self, host: str) -> int:
        """Return the maximum number of connections from an address."""
        return self.overrides.get(host, self.per_ip)


def read_overrides(text: str) -> dict[str, int]:
    """Parse `max.connections.per.ip.overrides`, such as `10.0.0.7:100,localhost:200`.

    Raises:
        InvalidRequest: An item is not an address with a count.
    """
    overrides: dict[str, int] = {}
    for item in split_list(text):
        host, _, count = (part.strip() for part in item.rpartition(":"))
        try:
            hosts = _LOCALHOST if host == "localhost" else (str(ip_address(host.strip("[]"))),)
            overrides |= dict.fromkeys(hosts, int(count))
        except ValueError:
            raise InvalidRequest(
                f"Expected an IP address and a count, such as 10.0.0.7:100, not {item!r}."
            ) from None
    return overrides
