"""Starts and ends are derived from what clients do, so a verdict does not depend on their speed."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from tests.support.trouble.histories import SINK, SOURCE, History
from tidings.trouble.cluster.instances import Instances
from tidings.trouble.cluster.moments import NO_REQUEST
from tidings.trouble.history import Recorder, What
from tidings.trouble.promises import promise
from tidings.trouble.runs.idle_detection import WORK_TIMEOUT_S, Waiter, longest_pause_s
from tidings.trouble.supervision.readiness import Readiness
from tidings.trouble.wire import fetches
from tidings.types import TopicPartition

PROMISES = [promise(SOURCE, SINK, "order_id", once=True)]


class Service:
    """A service on virtual time, as its supervisor sees it."""

    def __init__(self, topics=(SOURCE,)) -> None:
        self.now_s = 0.0
        self.has_work = True
        self.recorder = Recorder(lambda: self.now_s)
        self.instances = Instances(2)
        self.readiness = Readiness(
            self.recorder,
            self.instances,
            topics,
            has_work=lambda: self.has_work,
            needs_all=True,
            start_s=0,
            idle_timeout_s=None,
        )
        self.waiter = Waiter(
            PROMISES,
            self.recorder,
            lambda: self.readiness.is_silent,
            quiet_s=1,
            is_running=True,
            start_timeout_s=self.readiness.timeout_s,
        )

    def fetch(self, topic: str, partition: int = 0, instance: int = 0) -> None:
        request = NO_REQUEST._replace(body=SimpleNamespace(read=[TopicPartition(topic, partition)]))
        self.instances.note_request(instance, request, None)
        self.readiness.update()

    def restart(self) -> None:
        self.instances.note_exit(0)
        self.recorder.note(*History().add(What.RESTARTED).events)
        self.readiness.note_restart()

    def is_over_within(self, seconds: int) -> bool:
        for _ in range(seconds):
            self.readiness.update()
            if self.waiter.is_over():
                return True
            self.now_s += 1
        return False


@pytest.fixture(autouse=True)
def simple_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetches, "partitions_read", lambda _, request: request.body.read)


@pytest.mark.parametrize("start_s", [3, 30, 300])
def test_restart_is_awaited_until_the_source_is_read(start_s: int) -> None:
    service = Service()
    service.fetch(SOURCE)
    service.recorder.note(*History().write_input(1).write_output(1).events)
    service.restart()
    assert not service.is_over_within(start_s)
    service.fetch("refunds")
    assert not service.is_over_within(start_s), "another listener says nothing about the source"
    service.fetch(SOURCE)
    assert service.is_over_within(3)
    assert service.readiness.restarts_s == 2 * start_s


def test_surviving_instance_is_not_taken_for_the_restarted_one() -> None:
    service = Service()
    service.fetch(SOURCE, 0, instance=0)
    service.fetch(SOURCE, 1, instance=1)
    service.restart()
    service.fetch(SOURCE, 1, instance=1)
    assert service.readiness.is_starting
    service.fetch(SOURCE, 0, instance=1)
    assert not service.readiness.is_starting


def test_connected_service_that_never_reads_is_given_up() -> None:
    service = Service()
    service.fetch("refunds")
    assert not service.is_over_within(int(WORK_TIMEOUT_S))
    assert service.is_over_within(2)
    assert service.waiter.timed_out_after_s == WORK_TIMEOUT_S


@pytest.mark.parametrize(("has_work", "timeout_s"), [(True, WORK_TIMEOUT_S), (False, 7.5)])
def test_outbox_relay_restart_timeout_scales_with_its_startup_time(has_work, timeout_s) -> None:
    service = Service(topics=())
    service.now_s = 5
    service.instances.working.add(0)
    service.readiness.update()
    service.restart()
    service.has_work = has_work
    assert service.readiness.timeout_s() == timeout_s


@pytest.mark.parametrize(("pause_s", "timeout_s"), [(1, WORK_TIMEOUT_S), (50, 150)])
def test_idle_timeout_grows_with_the_pauses_of_the_service(pause_s, timeout_s) -> None:
    service = Service()
    service.fetch(SOURCE)
    service.recorder.note(*History().write_input(1, 2).events)
    service.recorder.note(*History().add(What.FETCHED, topic=SOURCE, first=0, last=1).events)
    (output,) = History().write_output(1).events
    service.recorder.note(replace(output, at=pause_s))
    assert service.is_over_within(200)
    assert service.waiter.timed_out_after_s == timeout_s


def test_pause_that_trouble_caused_does_not_count() -> None:
    history = History().fetch(0, 1).add(What.TROUBLE)
    for _ in range(50):
        history.add(What.REFUSED)
    assert longest_pause_s(PROMISES, history.write_output(1).events) == pytest.approx(0.1)
