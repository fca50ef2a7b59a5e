"""Passwords in URLs."""

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.urls import check_password, without_password


@pytest.mark.parametrize(
    "url",
    [
        "postgres://tidings:Zx81Kq/72bLm@127.0.0.1:5432/tidings",
        "postgres://tidings:81/72bLm@127.0.0.1/tidings",
        "postgres://tidings:Zx81Kq?72bLm@db.example/tidings",
        "postgres://tidings:Zx81Kq#72bLm@db.example/tidings",
        "etcd://tidings:Zx/81Kq@one:2379,two:2379",
    ],
)
def test_unescaped_password_is_rejected_and_not_echoed(url: str) -> None:
    with pytest.raises(InvalidRequest, match="the password in --store contains") as raised:
        check_password(url, "--store")
    assert "Zx" not in str(raised.value)
    assert "81" not in str(raised.value)


@pytest.mark.parametrize(
    "url",
    [
        "postgres://tidings:Zx81%2F72@127.0.0.1:5432/tidings",
        "postgres://db.example:5432/tidings?user=a@b&password=c@d",
        "etcd://127.0.0.1:2379,[::1]:2379/team@production",
        "etcd://[::1]:2379/team@production",
        "s3://bucket/path@2",
        "postgres://db.example",
    ],
)
def test_valid_urls_pass_password_check(url: str) -> None:
    check_password(url, "--store")


def test_without_password_redacts_credentials_in_messages() -> None:
    text = "no answer from 'http://admin:se/cr@et@log.example:9464/metrics': refused"
    assert without_password(text) == "no answer from 'http://…@log.example:9464/metrics': refused"
    assert without_password("http://log.example/a") == "http://log.example/a"
