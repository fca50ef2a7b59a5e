"""Tests for finding the databases on a compose file's servers."""

import pytest

from tests.support.servers.databases import postgres
from tests.support.servers.mysql import mysql
from tests.support.servers.skipping import start_or_skip
from tidings.errors import InvalidRequest
from tidings.trouble.compose.databases import DatabaseServer
from tidings.trouble.server_types import MYSQL, POSTGRESQL


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("start", "protocol", "user", "initial"),
    [(postgres, POSTGRESQL, "tidings", ["postgres"]), (mysql, MYSQL, "root", [])],
)
def test_server_lists_and_creates_the_databases_of_services(start, protocol, user, initial):
    with start_or_skip(start) as running:
        server = DatabaseServer(protocol, int(running.address.rpartition(":")[2]), user, "")
        assert server.databases() == initial
        names = ['a"b`c%s', "orders"]
        for _ in range(2):
            server.create_missing([*initial, *names])
        assert server.databases() == names
        with pytest.raises(InvalidRequest, match="nobody"):
            server._replace(user="nobody", password="wrong").databases()
