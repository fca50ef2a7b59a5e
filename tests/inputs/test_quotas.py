"""The limits of quotas."""

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.quotas import quota_in_words, read_quota

BYTES, PERCENT = "producer_byte_rate", "request_percentage"
PARTITIONS, CONNECTIONS = "controller_mutation_rate", "connection_creation_rate"


@pytest.mark.parametrize(
    ("name", "text", "limit"),
    [
        *((BYTES, text, 10 * 2**20) for text in ("10MiB", "10MiB/s", " 10 MiB / sec ")),
        *((BYTES, text, 1000) for text in ("1000", "1000.0", "1e3", "1000/s", "1kB per second")),
        (BYTES, "9223372036854775807", 2**63),
        (PERCENT, "0.5", 0.5),
        (PERCENT, "150 %", 150),
        (PARTITIONS, "0.5/s", 0.5),
        (CONNECTIONS, "5 a second", 5),
    ],
)
def test_limit_is_read_with_or_without_its_unit(name, text, limit):
    assert read_quota(name, text) == limit


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *((BYTES, text) for text in ("", "0", "-1", "1.5", "nan", "inf", "5%", "1MiB/h", "1M/s")),
        (BYTES, "9" * 400 + "MiB"),
        (BYTES, "9" * 5000 + "MiB"),
        (PERCENT, "5/s"),
        (PARTITIONS, "1MiB"),
        (CONNECTIONS, "0.5/s"),
    ],
)
def test_limit_that_brokers_refuse_or_in_another_unit_is_invalid(name, text):
    with pytest.raises(InvalidRequest, match=f"^{name}: "):
        read_quota(name, text)


def test_large_and_small_limits_are_spelled_out():
    assert quota_in_words(CONNECTIONS, 1234567.0) == "1,234,567 a second"
    assert quota_in_words(PERCENT, 0.0004) == "0.0004 %"
