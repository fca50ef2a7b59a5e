"""ApiVersions: supported versions, and validation of the client software name."""

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import broker_on, call
from tests.support.kafka.groups_log import GroupsLog
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.apis import APIS
from tidings.kafka.handlers.api_versions import FEATURES


@pytest.mark.parametrize(
    ("name", "software_version", "is_valid"),
    [
        ("librdkafka", "2.15.0", True),
        ("a", "1", True),
        ("apache-kafka-java", "4.2.0-rc.1", True),
        ("", "1", False),
        ("my client", "1", False),
        ("client-", "1", False),
        ("client", ".1", False),
        ("client", "1\n", False),
        ("клиент", "1", False),
    ],
)
@on_virtual_time
async def test_invalid_client_software_name_is_rejected(
    name: str, software_version: str, *, is_valid: bool
) -> None:
    response = await call(
        broker_on(GroupsLog()),
        "api_versions",
        4,
        client_software_name=name,
        client_software_version=software_version,
    )
    assert response.error_code is (ErrorCode.none if is_valid else ErrorCode.invalid_request)
    assert len(response.api_keys) == (len(APIS) if is_valid else 0)


@pytest.mark.parametrize("version", [0, 1, 2])
@on_virtual_time
async def test_versions_without_client_software_fields_are_accepted(version: int) -> None:
    response = await call(broker_on(GroupsLog()), "api_versions", version)
    assert response.error_code is ErrorCode.none


@pytest.mark.parametrize(("version", "supported_count"), [(3, 0), (4, len(FEATURES))])
@on_virtual_time
async def test_features_with_min_version_0_are_listed_only_from_v4(
    version: int, supported_count: int
) -> None:
    """Java clients 3.3 to 3.7 send v3 and fail to connect if a feature has minimum version 0."""
    software = {"client_software_name": "apache-kafka-java", "client_software_version": "3.4.1"}
    response = await call(broker_on(GroupsLog()), "api_versions", version, **software)
    assert [feature.min_version for feature in response.supported_features] == [0] * supported_count
    assert [feature.name for feature in response.finalized_features] == list(dict(FEATURES))
