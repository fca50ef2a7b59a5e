"""A reading that a commit has stopped waiting for never meets a closed connection."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tidings.errors import InvalidRequest
from tidings.trouble.databases import Database


def test_run_ends_only_after_its_last_reading(monkeypatch, tmp_path) -> None:
    database, steps = Database("SHOP", str(tmp_path / "shop.db")), []
    has_begun, is_closed = threading.Event(), threading.Event()

    def read(_) -> dict:
        has_begun.set()
        is_closed.wait(0.2)
        steps.append("read")
        return {}

    @contextmanager
    def reader(_):
        yield read
        steps.append("closed")
        is_closed.set()

    monkeypatch.setattr(database._engine, "reader", reader)
    with database.opened(), ThreadPoolExecutor(1) as pool:
        with database.copy(1, tmp_path, bool) as copy:
            pool.submit(copy.changes)
            has_begun.wait()
        with pytest.raises(InvalidRequest, match="the run is over"):
            copy.changes()
    assert steps == ["read", "closed"]
