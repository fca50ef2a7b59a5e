"""Parses a map of zones to subnets, such as `a=10.0.0.0/20,10.0.64.0/20;b=10.0.16.0/20`."""

from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import NamedTuple

from tidings.errors import InvalidRequest


class ZoneSubnet(NamedTuple):
    """A subnet, and the zone of the clients in it."""

    zone: str
    subnet: IPv4Network | IPv6Network


def read_zone_subnets(text: str) -> tuple[ZoneSubnet, ...]:
    """Parse a map of zones to subnets. The result has the most specific subnets first.

    Raises:
        InvalidRequest: An item has no zone or an invalid subnet, or a subnet is in two zones.
    """
    zones: dict[IPv4Network | IPv6Network, str] = {}
    for item in filter(str.strip, text.split(";")):
        zone, equals, subnets = (part.strip() for part in item.partition("="))
        if not (zone and equals):
            raise InvalidRequest(
                f"Expected ZONE=SUBNET, such as us-east-1a=10.0.0.0/20, not {item.strip()!r}."
            )
        for subnet in map(_read_subnet, subnets.split(",")):
            if zones.setdefault(subnet, zone) != zone:
                raise InvalidRequest(f"{subnet} is in both {zones[subnet]} and {zone}.")
    pairs = [ZoneSubnet(zone, subnet) for subnet, zone in zones.items()]
    return tuple(sorted(pairs, key=lambda pair: -pair.subnet.prefixlen))


def _read_subnet(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text.strip())
    except ValueError as error:
        raise InvalidRequest(
            f"{error}. Write subnets as 10.0.0.0/20, with commas between those of one zone and "
            "semicolons between zones."
        ) from error
