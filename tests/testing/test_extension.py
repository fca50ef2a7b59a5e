"""The test broker with an extension other than trouble."""

import subprocess
import sys
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from confluent_kafka import Producer

from tests import ROOT
from tidings.errors import InvalidRequest
from tidings.kafka.server.request_handler import REQUEST_HANDLER, RequestHandler
from tidings.testing.broker_handle import BrokerHandle
from tidings.testing.broker_thread import BrokerThread
from tidings.testing.startup import Options, started

pytestmark = pytest.mark.real

OPTIONS = Options(
    data=None,
    partitions=1,
    auto_create_topics=True,
    port=0,
    node_id=1,
    host="127.0.0.1",
    advertised_host=None,
    security=None,
)


class Spy:
    def __init__(self):
        self.calls = []
        self.apis = []
        self.refuses = False
        self.request_handler = RequestHandler(self._answer, lambda *_: None)

    async def _answer(self, broker, peer, pending, answer_bytes_max):
        self.apis.append(pending.api.module)
        return await REQUEST_HANDLER.answer(broker, peer, pending, answer_bytes_max)

    def attach(self, _broker, first):
        self.calls.append("attach")
        return [first]

    def detach(self):
        self.calls.append("detach")

    def reset(self, *, is_by_client):
        self.calls.append("client's reset" if is_by_client else "reset")

    def check_client_reset(self):
        if self.refuses:
            raise InvalidRequest("not now")

    def note_appended(self, records):
        self.calls += [record.value for record in records]

    def rejects_registry_request(self, _method, _path):
        return self.refuses


@contextmanager
def spied_broker():
    spy = Spy()
    with started(OPTIONS, partial(BrokerThread, extension=spy)) as (thread, host, secure):
        yield BrokerHandle(thread, host, secure), thread, spy


def status_of(method, url):
    parts = urlsplit(url)
    connection = HTTPConnection(parts.netloc, timeout=30)
    try:
        connection.request(method, parts.path)
        return connection.getresponse().status
    finally:
        connection.close()


def test_extension_follows_restarts_and_resets():
    with spied_broker() as (kafka, thread, spy):
        kafka.restart()
        kafka.reset()
        assert status_of("POST", thread.reset_url()) == 204
        kafka.reset()
    assert spy.calls == [
        *("attach", "detach"),
        *("attach", "detach", "reset"),
        *("attach", "detach", "client's reset"),
        *("attach", "detach", "reset"),
        *("attach", "detach"),
    ]


def test_extension_can_refuse_reset_url_and_registry_requests():
    with spied_broker() as (kafka, thread, spy):
        kafka.create_topic("orders")
        kafka.append("orders", [b"kept"])
        subjects = f"{kafka.schema_registry_url}/subjects"
        assert status_of("GET", subjects) == 200
        spy.refuses = True
        assert status_of("GET", subjects) == 503
        assert status_of("POST", thread.reset_url()) == 409
        assert [record.value for record in kafka.records("orders")] == [b"kept"]
        assert spy.calls == ["attach", b"kept"]


def test_extension_gets_only_requests_that_pass_the_faults():
    with spied_broker() as (kafka, _, spy):
        kafka.create_topic("orders")
        fault = kafka.fail("Produce", "NOT_ENOUGH_REPLICAS")
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0})
        producer.produce("orders", b"retried")
        assert producer.flush(30) == 0
        assert (fault.hits, spy.apis.count("produce")) == (1, 1)
        assert [record.value for record in kafka.records("orders")] == [b"retried"]


def test_broker_works_when_trouble_cannot_be_imported():
    program = (
        "import sys; sys.modules['tidings.trouble'] = None\n"
        f"import {__name__} as tests\n"
        "tests.test_extension_gets_only_requests_that_pass_the_faults()"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
