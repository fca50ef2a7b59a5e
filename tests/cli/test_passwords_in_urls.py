"""No message shows any part of a password in a URL, however awkward it is."""

import os
from itertools import product
from unittest import mock

import pytest
from click.testing import CliRunner

from tests.support.servers.isolation import isolated
from tidings.cli import main
from tidings.deployment import shared
from tidings.errors import InvalidRequest
from tidings.inputs.urls import check_password
from tidings.stores.s3 import S3BlobStore

pytestmark = pytest.mark.real

PASSWORDS = [
    *(f"Qzj{character}Qzj" for character in "[]@/?#:,% '\"\\&=\u2100\t"),
    *("Qzj[Qzj]Qzj", "[Qzj]", "Qzj@Qzj/Qzj", "Qzj@Qzj?Qzj", "Qzj@Qzj:Qzj", "Qzj@[Qzj]", "12/Qzj"),
    "Qzj://Qzj",
]

POSTGRES, ETCD = "postgres://ann:{}@127.0.0.1:1/log", "etcd://ann:{}@127.0.0.1:1,127.0.0.1:x"
HTTP = "http://ann:{}@127.0.0.1:1/"
COMMANDS = [
    f"serve --store {POSTGRES}",
    f"serve --store jdbc:{POSTGRES}",
    f"serve --data {POSTGRES}",
    f"serve --order {ETCD} --blobs s3://log",
    "serve --order ann:{}@127.0.0.1:1 --blobs s3://log",
    "verify --store postgres://127.0.0.1:1/log?sslmode=wrong&password={}",
    f"verify {POSTGRES}",
    f"adopt --store {POSTGRES}",
    f"copy --from {POSTGRES} --to new",
    "copy --from kafka://ann:{}@127.0.0.1:1 --to new",
    "copy --from old --to mysql://ann:{}@127.0.0.1:1/log",
    "copy --from file://ann:{}@127.0.0.1:1/log --to new",
    f"schemas list --schema-registry {HTTP}",
    f"serve {POSTGRES}",
    f"cluster {HTTP}",
]


@pytest.mark.extended
@isolated
def test_no_command_prints_a_part_of_a_password(tmp_path):
    os.chdir(tmp_path)
    leaks = []
    with mock.patch.object(shared, "wait_for_stores", lambda attempt, _: attempt()):
        for command, password in product(COMMANDS, PASSWORDS):
            result = CliRunner().invoke(main, [word.format(password) for word in command.split()])
            is_clean = (
                isinstance(result.exception, SystemExit) and "No such option" not in result.output
            )
            if not is_clean or "qzj" in result.output.lower():
                leaks.append(
                    f"{command} {password!r}: {result.output[-150:]!r} {result.exception!r}"
                )
    assert not leaks, "\n".join(leaks)


@pytest.mark.parametrize("password", PASSWORDS)
def test_error_of_an_object_store_omits_the_password(password):
    url = f"s3://ann:{password}@log/path?skip_signature=true&unknown=1"

    def open_store():
        check_password(url, "--blobs")
        S3BlobStore(url, "journal")

    with pytest.raises(InvalidRequest) as raised:
        open_store()
    assert "qzj" not in str(raised.value).lower()
