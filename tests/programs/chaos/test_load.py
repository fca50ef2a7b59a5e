"""A client that does not stop is a violation, which shows where the client waits."""

import threading
from types import SimpleNamespace

from tests.programs.chaos import load
from tests.programs.chaos.clients import ClientContext
from tests.programs.chaos.history import Recorder


def test_client_that_does_not_stop_is_reported_with_its_stack(monkeypatch):
    is_waiting, may_end = threading.Event(), threading.Event()

    def close_consumer():
        is_waiting.set()
        may_end.wait()

    monkeypatch.setattr(load, "WAIT_TIMEOUT_S", 0)
    monkeypatch.setattr(load, "_clients", lambda *_: [SimpleNamespace(run=close_consumer)])
    context = ClientContext("", Recorder(), threading.Event())
    with load.running_clients(context, load.Load(seed=1)):
        is_waiting.wait()
    may_end.set()
    (complaint,) = context.recorder.events()
    assert "did not stop" in complaint.value
    assert "in close_consumer" in complaint.value
