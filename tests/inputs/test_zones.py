"""Maps of zones to subnets."""

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.zones import read_zone_subnets


def test_subnets_are_sorted_from_the_most_specific():
    pairs = read_zone_subnets(" a = 10.0.0.0/8, fd00::/64 ; b=10.1.0.0/16;a=10.2.0.1;")
    assert [f"{zone} {subnet}" for zone, subnet in pairs] == [
        "a fd00::/64",
        "a 10.2.0.1/32",
        "b 10.1.0.0/16",
        "a 10.0.0.0/8",
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("10.0.0.0/8", "Expected ZONE=SUBNET"),
        ("=10.0.0.0/8", "Expected ZONE=SUBNET"),
        ("a=", "Write subnets as"),
        ("a=10.0.0.1/8", "has host bits set"),
        ("a=10.0.0.0/16,b=10.1.0.0/16", "semicolons between zones"),
        ("a=10.0.0.0/8;b=10.0.0.0/8", "10.0.0.0/8 is in both a and b"),
    ],
)
def test_invalid_map_is_rejected(text, message):
    with pytest.raises(InvalidRequest, match=message):
        read_zone_subnets(text)
