"""The fixtures work, or say why they cannot, under the patches of an application's tests."""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.support.servers import dependencies
from tests.support.servers.skipping import skip_if_missing
from tidings.testing import broker

pytestmark = pytest.mark.real

NEWEST = (
    "freezegun time-machine gevent eventlet pytest-socket pyfakefs trio hypothesis "
    "moto respx django"
)

OLDEST = (
    "freezegun==1.5.0 time-machine==2.17.0 gevent==25.8.1 eventlet==0.40.3 pytest-socket==0.5.0 "
    "pyfakefs==5.10.0 trio==0.31.0 hypothesis==6.140.0"
)
"""The lowest supported version of each library that Tidings detects, as the guide lists them."""

SUITE = """
{prologue}
import asyncio, contextlib, http.client, json, time
from unittest import mock
import kafka, pytest, tidings.testing
from confluent_kafka import Consumer, Producer

def send(broker, settings=None):
    producer = Producer(settings or {{"bootstrap.servers": broker.bootstrap_servers}})
    producer.produce("orders", b"two apples")
    producer.flush()
    assert broker.records("orders")[-1].value == b"two apples"
    return producer

@pytest.fixture(autouse=True, scope="{scope}")
def patched():
    with {patch}:
        yield

def test_order_is_sent(fresh_kafka):
    send(fresh_kafka)
    consumer = Consumer({{
        "bootstrap.servers": fresh_kafka.bootstrap_servers,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
    }})
    consumer.subscribe(["orders"])
    consumer.commit(consumer.poll(), asynchronous=False)
    consumer.close()
    assert fresh_kafka.committed("billing", "orders") == {{0: 1}}
{more}
"""

REGISTRY = """
def test_registry(fresh_kafka):
    connection = http.client.HTTPConnection(fresh_kafka.schema_registry_url.split("/")[-1])
    connection.request("GET", "/subjects")
    assert connection.getresponse().read() == b"[]"
"""

FROZEN = """
def test_python_client_keeps_the_frozen_time(fresh_kafka):
    now_ms = int(time.time() * 1000)
    if time.monotonic() == time.time():  # time-machine 2, under which kafka-python hangs
        producer = Producer({"bootstrap.servers": fresh_kafka.bootstrap_servers})
        producer.produce("orders", b"", timestamp=now_ms)
        producer.flush()
    else:
        producer = kafka.KafkaProducer(bootstrap_servers=fresh_kafka.bootstrap_servers)
        producer.send("orders", b"", timestamp_ms=now_ms)
        producer.close()
    assert [r.timestamp_ms for r in fresh_kafka.records("orders")] == [time.time() * 1000]

def test_certificates_and_tokens():
    from tidings.testing.security import Security
    with tidings.testing.broker(security=Security(mechanism="OAUTHBEARER")) as broker:
        send(broker, broker.client("alice").confluent_kafka)

def test_query(fresh_kafka):
    send(fresh_kafka)
    assert 2020 < fresh_kafka.sql("select time from orders")[0]["time"].year < 2099

def test_promise_is_judged(fresh_kafka):
    send(fresh_kafka)
    fresh_kafka.expect("orders", "invoices")
    with pytest.raises(Exception, match="orders"):
        fresh_kafka.judge(patience_s=0.1)
"""

WITHOUT_PATCHES = """
def test_logins():
    with tidings.testing.broker(security="SASL_SSL") as broker:
        send(broker, broker.client("alice").confluent_kafka)

def test_promise_is_judged_under_trio(fresh_kafka):
    trio = pytest.importorskip("trio")
    send(fresh_kafka)
    fresh_kafka.expect("orders", "invoices")
    with pytest.raises(Exception, match="orders"):
        trio.run(lambda: fresh_kafka.judge_async(patience_s=0.1))
"""

TRAVELS = """
import concurrent.futures, sys, time, time_machine
from tidings.system.real_time import RealClock

sys.setswitchinterval(1e-6)
before_ms = int(time.time() * 1000)
with concurrent.futures.ThreadPoolExecutor() as pool:
    readings = pool.submit(lambda: [RealClock().now_ms() for _ in range(5000)])
    while not readings.done():
        with time_machine.travel(0):
            pass
assert before_ms <= min(readings.result()) <= max(readings.result()) <= time.time() * 1000
"""

FREEZES = """
import itertools, sys, time, freezegun
from tidings.clock import SystemClock

def interrupt(action, line, other):
    # Runs `other` before that line of `action`, and returns whether `action` has so many lines.
    lines = itertools.count()
    def trace(frame, event, _):
        if event == "line" and next(lines) == line:
            other()
        return trace
    sys.settrace(trace)
    action()
    sys.settrace(None)
    return next(lines) > line

def read():
    readings.append(SystemClock().now_ms())

before_ms = int(time.time() * 1000)
for order in (1, -1):
    readings = []
    for line in itertools.count():
        freeze = freezegun.freeze_time("1970-01-01")
        freeze.start()
        action, other = [read, freeze.stop][::order]
        if not interrupt(action, line, other):
            other()
            break
    real = [reading for reading in readings if reading != 0]
    assert 0 in readings and before_ms <= min(real) <= max(real) <= time.time() * 1000
"""
"""Ends a freeze at each line of a reading, and reads at each line of the end, as a thread could."""

SCOPES = pytest.mark.parametrize("scope", ["session", "function"])
"""The patch begins before the broker is imported, or after it has started."""


@pytest.fixture
def install(monkeypatch):
    def install(requirements: str) -> None:
        with skip_if_missing():
            version = "{}.{}".format(*sys.version_info)
            folder = dependencies.python_packages(version, requirements.split())
        monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)

    return install


@pytest.fixture(params=[OLDEST, NEWEST], ids=["oldest", "newest"])
def libraries(request, install):
    install(request.param)


@pytest.fixture
def run_suite(tmp_path):
    def run(
        prologue="",
        patch="contextlib.nullcontext()",
        scope="function",
        more="",
        *,
        options=(),
        status=0,
    ):
        text = SUITE.format(prologue=prologue, patch=patch, scope=scope, more=more)
        (tmp_path / "test_orders.py").write_text(text)
        arguments = (
            "pytest",
            "-q",
            "--disable-warnings",
            "--tb=short",
            "--assert=plain",
            "-ofaulthandler_timeout=240",
        )
        return run_module(tmp_path, *arguments, *options, status=status)

    return run


def run_module(folder, *arguments, status=0):
    command = [sys.executable, "-m", *arguments]
    with (folder / "output.log").open("w+") as log:
        actual = subprocess.call(command, cwd=folder, stdout=log, stderr=log, timeout=300)
        log.seek(0)
        output = log.read()
    assert actual == status, output
    return output


def test_frozen_clock_accepts_real_timestamps_and_still_judges_others(monkeypatch):
    frozen_ms, errors = 1_700_000_000_000, []
    monkeypatch.setattr(time, "time_ns", lambda: frozen_ms * 10**6)
    with broker() as kafka:
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        for stamp in ({}, {"timestamp": frozen_ms}, {"timestamp": frozen_ms + 7_200_000}):
            producer.produce("a", b"", on_delivery=lambda error, _: errors.append(error), **stamp)
            producer.flush()
        assert kafka.append("a", [b""])[0].timestamp_ms == frozen_ms
    assert [error and error.name() for error in errors] == [None, None, "INVALID_TIMESTAMP"]


@pytest.mark.parametrize("scope", [pytest.param("session", marks=pytest.mark.extended), "function"])
def test_patched_sleep_is_seen_only_by_the_application(run_suite, scope):
    more = """
def test_mock(fresh_kafka):
    asyncio.run(asyncio.sleep(9))
    asyncio.sleep.assert_awaited_once_with(9)
"""
    run_suite("", 'mock.patch("asyncio.sleep"), mock.patch("time.sleep")', scope, REGISTRY + more)


@pytest.mark.extended
def test_low_soft_limit_of_files_is_raised(run_suite):
    limit = "from resource import *; setrlimit(RLIMIT_NOFILE, (256, getrlimit(RLIMIT_NOFILE)[1]))"
    run_suite(limit, more="def test_many(fresh_kafka): [send(fresh_kafka) for _ in range(50)]")


@pytest.mark.extended
@pytest.mark.usefixtures("libraries")
class TestRealLibraries:
    @SCOPES
    @pytest.mark.parametrize("year", [2020, pytest.param(2099, marks=pytest.mark.sweep)])
    @pytest.mark.parametrize("freeze", ["freezegun.freeze_time", "time_machine.travel"])
    def test_frozen_time(self, run_suite, freeze, year, scope):
        # With a frozen monotonic clock, kafka-python hangs on any broker.
        option = "ignore=['kafka']" if "freezegun" in freeze else "tick=False"
        patch = f"{freeze}('{year}-05-01', {option})"
        run_suite(f"import {freeze.split('.')[0]}", patch, scope, FROZEN + REGISTRY)

    def test_freeze_may_end_while_the_broker_reads_the_clock(self, tmp_path):
        (tmp_path / "freezes.py").write_text(FREEZES)
        run_module(tmp_path, "freezes")

    @SCOPES
    def test_fake_files(self, run_suite, scope):
        run_suite("from pyfakefs.fake_filesystem_unittest import Patcher", "Patcher()", scope)

    def test_features_that_need_real_files_have_working_remedies(self, run_suite):
        more = """
def test_folder(tmp_path, fs):
    with pytest.raises(Exception) as failure, tidings.testing.broker(data=str(tmp_path)):
        pass
    assert "fs.pause()" in failure.value.__notes__[0]
    fs.pause()
    with tidings.testing.broker(data=str(tmp_path)) as broker:
        send(broker)

def test_registry(fresh_kafka, fs):
    def register(kind, text):
        connection = http.client.HTTPConnection(fresh_kafka.schema_registry_url.split("/")[-1])
        body = json.dumps({"schemaType": kind, "schema": text})
        connection.request("POST", f"/subjects/{kind}/versions", body)
        return json.load(connection.getresponse())

    schemas = [("JSON", "{}"), ("PROTOBUF", "message Order {}")]
    assert register("AVRO", '"string"')["id"] == 1
    assert all("fs.pause()" in register(*schema)["message"] for schema in schemas)
    fs.pause()
    assert [register(*schema)["id"] for schema in schemas] == [2, 3]
"""
        run_suite(more=more)

    def test_libraries_that_are_only_imported_change_nothing(self, run_suite):
        run_suite("import freezegun, hypothesis, time_machine, trio", more=WITHOUT_PATCHES)

    @pytest.mark.parametrize(
        "patch",
        ["from gevent import monkey; monkey.patch_all", "import eventlet; eventlet.monkey_patch"],
        ids=["gevent", "eventlet"],
    )
    def test_green_threads_are_refused_with_a_working_remedy(self, run_suite, patch):
        assert "Pass thread=False" in run_suite(f"{patch}()", status=1)
        run_suite(f"{patch}(thread=False)", more=REGISTRY)

    def test_blocked_sockets_are_refused_with_a_working_remedy(self, run_suite):
        remedy = "--allow-hosts=127.0.0.1,::1"
        run_suite(options=["--disable-socket", remedy])
        run_suite(more="def test_started_earlier(socket_disabled, fresh_kafka): send(fresh_kafka)")
        assert remedy in run_suite(options=["--disable-socket"], status=1)


@pytest.mark.extended
@pytest.mark.parametrize("version", ["2.19.0", "3.0.0"])
def test_time_machine_may_travel_at_any_moment(install, run_suite, tmp_path, version):
    """In 2.19, the escape hatch crashes after a travel."""
    install(f"time-machine=={version}")
    (tmp_path / "travels.py").write_text(TRAVELS)
    run_module(tmp_path, "travels")
    run_suite("import time_machine", more=WITHOUT_PATCHES)
    run_suite("import time_machine", "time_machine.travel('2020-05-01')", more=REGISTRY)


def test_guide_lists_the_oldest_versions():
    guide = (Path(__file__).parents[2] / "docs/guides/testing-your-app.md").read_text().lower()
    assert [pin for pin in OLDEST.split() if pin.replace("==", " ") not in guide] == []


@pytest.mark.extended
class TestUndetectedLibraries:
    @pytest.fixture(autouse=True)
    def _newest(self, install):
        install(NEWEST)

    def test_mocks_of_aws_and_httpx(self, run_suite):
        run_suite("import moto, respx", "moto.mock_aws(), respx.mock", "session", REGISTRY)

    def test_parallel_runner_of_django(self, tmp_path):
        (tmp_path / "settings.py").write_text("")
        (tmp_path / "test_orders.py").write_text("""
import tidings.testing
from confluent_kafka import Producer
from django.test import SimpleTestCase

class First(SimpleTestCase):
    def test_order_is_sent(self):
        kafka = self.enterContext(tidings.testing.broker())
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        producer.produce("orders", b"two apples")
        producer.flush()
        assert kafka.records("orders")[0].value == b"two apples"

class Second(First):
    pass
""")
        output = run_module(tmp_path, "django", "test", "--settings=settings", "--parallel=2")
        assert "Ran 2 tests" in output
