"""Runs an application against a broker that injects faults, and checks its output.

Half of the orders exist when the application starts, and the rest arrive while it runs. The
application is restarted if it crashes, and stopped gracefully at the end.
"""

import logging
import signal
import subprocess
import threading
from collections.abc import Callable, Sequence
from typing import ClassVar, NamedTuple, Protocol

from confluent_kafka import Producer

from tidings.testing.real_broker import RunningBroker
from tidings.trouble.cluster.scope import Scope
from tidings.trouble.planning.plan import Plan
from tidings.trouble.promises import Verdict, judge, promise
from tidings.trouble.runs.judging import wait_until_done

logger = logging.getLogger(__name__)

ORDERS = 24
CUSTOMERS = 5
FIRST_STEPS = 5
"""More orders arrive after this many steps of the application: joining, fetching, writing."""

START_TIMEOUT_S = 300.0

STOP_TIMEOUT_S = 20.0


class RunningApplication(Protocol):
    """A running application."""

    def stop(self) -> None:
        """Stop it gracefully."""


class Application(NamedTuple):
    """An application of the collection."""

    language: str
    client: str
    name: str
    start: Callable[[str], RunningApplication]
    """Starts it, given the bootstrap servers."""
    once: bool = False
    """Whether it promises exactly-once output instead of at-least-once."""
    mistake: str = ""
    """A description of its bug; empty if it is correct."""


class ThreadApplication:
    """A Python application that runs in a thread of this process."""

    def __init__(self, function: Callable[[str, threading.Event], None], servers: str) -> None:
        self._function = function
        self._servers = servers
        self._is_stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name=function.__name__, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._is_stopped.is_set():
            try:
                self._function(self._servers, self._is_stopped)
            except Exception as error:  # noqa: BLE001 -- restart after any crash
                logger.warning("%s crashed: %r", self._function.__name__, error)

    def stop(self) -> None:
        """Stop the application gracefully."""
        self._is_stopped.set()
        self._thread.join(STOP_TIMEOUT_S)


class ProcessApplication:
    """An application that runs as a child process."""

    def __init__(self, command: Sequence[str], servers: str) -> None:
        self._command = [*command, servers]
        self._is_stopped = threading.Event()
        self._process = self._start()
        self._thread = threading.Thread(
            target=self._restart_on_crash, name=command[-1], daemon=True
        )
        self._thread.start()

    def _start(self) -> subprocess.Popen[bytes]:
        return subprocess.Popen(self._command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def _restart_on_crash(self) -> None:
        while self._process.wait() and not self._is_stopped.is_set():
            self._process = self._start()

    def stop(self) -> None:
        """Stop the application gracefully."""
        self._is_stopped.set()
        self._process.send_signal(signal.SIGTERM)
        self._thread.join(STOP_TIMEOUT_S)
        self._process.kill()


class ReusedProcessApplication:
    """An application whose process is reused across runs, because it starts slowly."""

    _processes: ClassVar[dict[tuple[str, ...], subprocess.Popen[str]]] = {}

    def __init__(self, command: Sequence[str], servers: str) -> None:
        process = self._processes.get(tuple(command))
        if process is None:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = subprocess.Popen(command, text=True, stderr=subprocess.DEVNULL, **pipes)
            self._processes[tuple(command)] = process
        self._process = process
        self._send_line(servers)

    def _send_line(self, line: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{line}\n")
        self._process.stdin.flush()

    def stop(self) -> None:
        """Stop the application gracefully."""
        self._send_line("")
        assert self._process.stdout is not None
        assert self._process.stdout.readline(), "the application exited"


class Shop:
    """Produces orders. It uses transactions if the application promises exactly-once output."""

    def __init__(self, servers: str, *, in_transactions: bool) -> None:
        settings = {
            "bootstrap.servers": servers,
            "client.id": "shop",
            "log_level": 0,
            "reconnect.backoff.max.ms": 200,
        }
        if in_transactions:
            settings["transactional.id"] = "shop"
        self._producer = Producer({**settings, "enable.idempotence": True})
        self._in_transactions = in_transactions
        if in_transactions:
            self._producer.init_transactions()

    def order(self, first: int, end: int) -> None:
        """Write orders with these ids. With transactions, an aborted order precedes them."""
        if not self._in_transactions:
            self._write(first, end)
            self._producer.flush()
            return
        self._producer.begin_transaction()
        self._write(ORDERS + first, ORDERS + first + 1)
        self._producer.flush()
        self._producer.abort_transaction()
        self._producer.begin_transaction()
        self._write(first, end)
        self._producer.commit_transaction()

    def _write(self, first: int, end: int) -> None:
        for number in range(first, end):
            customer = number % CUSTOMERS
            order = b'{"order_id": %d}' % number
            self._producer.produce("orders", order, b"customer %d" % customer, customer % 2)


def run(kafka: RunningBroker, application: Application, plan: Plan) -> Verdict:
    """Run an application once, with the trouble of a plan."""
    kafka.begin_trouble(plan, scope=Scope(exempt_clients=("shop",)))
    kafka.reset()
    kafka.create_topic("orders", partitions=2)
    kafka.create_topic("invoices", partitions=2)
    recorder = kafka.record()
    promised = promise("orders", "invoices", "order_id", once=application.once)
    shop = Shop(kafka.bootstrap_servers, in_transactions=application.once)
    shop.order(0, ORDERS // 2)
    steps = recorder.steps
    running = application.start(kafka.bootstrap_servers)
    try:
        recorder.wait(steps + FIRST_STEPS, START_TIMEOUT_S)
        shop.order(ORDERS // 2, ORDERS)
        wait_until_done([promised], recorder, is_busy=lambda: kafka.thread.trouble.cluster.is_busy)
    finally:
        running.stop()
    return judge(promised, kafka.history())
