import pytest

from tidings.deployment.location import ClusterLocation
from tidings.deployment.shared import check_urls
from tidings.errors import InvalidRequest

MANY_HOSTS = "etcd://root:secret@a,b:1,[::1]:2,[::1]/logs"
POSTGRES = "postgres://me:secret@db/log?password=secret"


def test_store_urls_accept_several_hosts_and_ipv6_brackets() -> None:
    check_urls(MANY_HOSTS, "s3://bucket/path")
    with pytest.raises(InvalidRequest, match="malformed"):
        check_urls(MANY_HOSTS, "s3://[bucket")


def test_location_is_printed_without_passwords() -> None:
    location = ClusterLocation(order=POSTGRES, blobs=POSTGRES)
    assert str(location) == "postgres://db/log"
    assert str(ClusterLocation(order=MANY_HOSTS, blobs="s3://bucket/path")) == (
        "etcd://a,b:1,[::1]:2,[::1]/logs and s3://bucket/path"
    )


@pytest.mark.parametrize("variable", ["PGHOST", "PGPORT", "PGDATABASE", "PGSERVICE", "PGUSER"])
def test_order_address_includes_variables_that_select_the_server(variable, monkeypatch) -> None:
    location = ClusterLocation(order="postgres://", blobs="s3://bucket")
    before = location.order_addresses
    monkeypatch.setenv(variable, "5433")
    assert location.order_addresses != before


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])
def test_blob_address_includes_variables_that_select_the_server(variable, monkeypatch) -> None:
    monkeypatch.setenv(variable, "http://copy")
    location = ClusterLocation(order=POSTGRES, blobs="s3://bucket")
    assert location.blob_address == "s3://bucket?endpoint=http://copy"


def test_blob_address_has_the_endpoint_but_no_credentials() -> None:
    blobs = "s3://bucket/log?secret_access_key=secret&endpoint=http://me:secret@minio:9000"
    location = ClusterLocation(order=POSTGRES, blobs=blobs)
    assert location.blob_address == "s3://bucket/log?endpoint=http://minio:9000"
    assert location.order_addresses == ("db/log",)
