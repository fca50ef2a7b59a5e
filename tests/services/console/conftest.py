"""A browser shared by all console UI tests."""

from collections.abc import Iterator

import pytest

from tests.support.servers.browser import Browser, find_browser


@pytest.fixture(scope="package")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with Browser(find_browser(), tmp_path_factory.mktemp("profile")) as started:
        yield started
