"""Finds the brokers in a client's zone. A broker's zone is its rack."""

import asyncio
import logging
import re
from collections.abc import Sequence
from ipaddress import ip_address

from tidings.inputs.zones import ZoneSubnet
from tidings.kafka.known_brokers import KnownBroker
from tidings.system.log_throttle import LogThrottle

logger = logging.getLogger(__name__)

WARNED_ZONES_MAX = 20
"""The maximum number of zones without a broker that are logged in one interval."""

_MARKER = re.compile(r"(?<![A-Za-z0-9])(?:tidings|ws|diskless)_az=([^,;\s]+)")
"""A zone in a client id. Clients that were set up for WarpStream or Inkless have the others."""


class Zones:
    """Tells the zone of a client from its client id, or else from its address."""

    def __init__(self, subnets: Sequence[ZoneSubnet]) -> None:
        """The first of `subnets` that contains an address decides."""
        self._subnets = subnets
        self._throttle = LogThrottle()

    def of(self, client_id: str | None, host: str) -> str | None:
        """Return the zone of a client, or None if it is unknown. See `brokers_in` for its form."""
        if client_id and (marker := _MARKER.search(client_id)):
            return marker[1]
        if not self._subnets:
            return None
        try:
            address = ip_address(host)
        except ValueError:
            return None
        address = getattr(address, "ipv4_mapped", None) or address
        return next((zone for zone, subnet in self._subnets if address in subnet), None)

    def brokers_in(self, zone: str, brokers: Sequence[KnownBroker]) -> tuple[int, ...]:
        """Return the node ids of those `brokers` that are in a zone, and warn if there are none.

        The zone may end with a suffix such as `-StreamThread-1`, which frameworks append to the
        client id.
        """
        racks = [
            broker.rack
            for broker in brokers
            if broker.rack and f"{zone}-".startswith(f"{broker.rack}-")
        ]
        if not racks:
            self._warn(zone, brokers)
            return ()
        rack = max(racks, key=len)
        return tuple(broker.node_id for broker in brokers if broker.rack == rack)

    def _warn(self, zone: str, brokers: Sequence[KnownBroker]) -> None:
        now_s, throttle = asyncio.get_running_loop().time(), self._throttle
        if not throttle.has_room(zone, now_s, WARNED_ZONES_MAX):
            return
        if (since := throttle.suffix(zone, now_s)) is not None:
            racks = ", ".join(sorted({broker.rack for broker in brokers if broker.rack}))
            logger.warning(
                "no live broker has --rack %.100r, so its clients use other zones (racks: %s)%s",
                zone,
                racks or "none",
                since,
            )
