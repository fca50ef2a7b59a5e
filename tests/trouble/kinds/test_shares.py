"""A share group delivers a finished job again after an expired lock or a lost acknowledgement."""

import importlib
import threading
import time

import pytest

from tests.support.trouble.copy_application import TIMEOUT_S
from tests.support.trouble.forced_trouble import forced, kind_named
from tests.support.trouble.histories import LEARNED, SOURCE, History
from tidings.testing import broker
from tidings.trouble.history import What
from tidings.trouble.injection.consequences import JOBS_RUN_AGAIN
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import judge


def test_late_redelivery_of_one_job_does_not_undo_the_later_jobs() -> None:
    history = History().write_input(0, 1, 2)
    for offset in (0, 1, 2, 0):
        history.add(What.FETCHED, group="jobs", topic=SOURCE, first=offset, last=offset)
    assert judge(LEARNED, history.events).is_kept


@pytest.mark.real
@pytest.mark.parametrize("name", ["expired lock", "lost share acknowledgement"])
def test_worker_of_the_guide_runs_a_job_twice_and_finishes(monkeypatch, name: str) -> None:
    worker, jobs, stopping = importlib.import_module("worker"), [], threading.Event()
    monkeypatch.setattr(worker, "run", jobs.append)
    with broker() as kafka, forced(kind_named(name), position=2):
        kafka.begin_trouble(Plan(1))
        kafka.reset()
        kafka.create_queue("jobs", configs={"share.redelivery.backoff.ms": "10ms"})
        kafka.append("jobs", ["a", "b", "c"])
        thread = threading.Thread(target=worker.work, args=(kafka.bootstrap_servers, stopping))
        thread.start()
        deadline_s = time.perf_counter() + TIMEOUT_S
        while kafka.committed("jobs", "jobs") != {0: 3} and time.perf_counter() < deadline_s:
            time.sleep(0.05)
        stopping.set()
        thread.join()
        trouble = kafka.thread.trouble
        assert [(event.kind, event.advice) for event in trouble.events] == [(name, JOBS_RUN_AGAIN)]
        assert trouble.cluster.instances.working == {0}  # Its dependencies get faults too.
    assert sorted(jobs) == [b"a", b"b", b"b", b"c"]
