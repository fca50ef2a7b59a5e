"""Starts and stops the clients of a chaos run."""

import sys
import threading
import time
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

from tests.programs.chaos.clients import (
    TOPICS,
    WAIT_TIMEOUT_S,
    ClientContext,
    MemberClient,
    ObserverClient,
    ProducerClient,
    ReaderClient,
)
from tests.programs.chaos.copies import CopierClient
from tests.programs.chaos.history import Recorder
from tests.programs.chaos.upkeep import UpkeepClient

Client = ProducerClient | ReaderClient | MemberClient | ObserverClient | CopierClient | UpkeepClient


@dataclass(frozen=True, slots=True)
class Load:
    """The number of clients and their rates."""

    seed: int
    rate: float = 60.0
    """The target records per second of each producer."""
    producers: int = 2
    """Producers per topic."""
    members: int = 2
    lifetime_s: float = 15.0
    """The approximate lifetime of a client."""


@contextmanager
def running_clients(
    context: ClientContext, load: Load, extra_clients: Sequence[Client] = ()
) -> Iterator[None]:
    """Run the standard clients and any others until the block ends, then wait for them to stop."""
    threads = [
        threading.Thread(target=_run_client, args=[client, context.recorder], daemon=True)
        for client in (*_clients(context, load), *extra_clients)
    ]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        context.stop.set()
        end_s = time.perf_counter() + WAIT_TIMEOUT_S
        for thread in threads:
            thread.join(max(0.0, end_s - time.perf_counter()))
    frames = sys._current_frames()
    for thread in threads:
        if thread.is_alive():
            stack = "".join(traceback.format_stack(frames[thread.ident]))
            context.recorder.report_violation(
                f"a client did not stop within {WAIT_TIMEOUT_S} s:\n{stack}"
            )


def _clients(context: ClientContext, load: Load) -> Iterator[Client]:
    for topic in TOPICS:
        for number in range(load.producers):
            rng = Random(f"{load.seed}/{topic}/{number}")
            yield ProducerClient(context, topic, rng, load.rate, load.lifetime_s)
    yield ReaderClient(context, Random(f"{load.seed}/reader"), load.lifetime_s)
    for number in range(load.members):
        yield MemberClient(context, Random(f"{load.seed}/member/{number}"), load.lifetime_s)
    yield ObserverClient(context)


def _run_client(client: Client, recorder: Recorder) -> None:
    try:
        client.run()
    except Exception as error:  # noqa: BLE001 -- any client failure is a violation
        recorder.report_violation(f"a client failed: {error!r}")


def wait_for_commit(recorder: Recorder) -> None:
    """Wait until the group commits again."""
    begin = len(recorder.events())
    end_s = time.perf_counter() + WAIT_TIMEOUT_S
    while time.perf_counter() < end_s:
        time.sleep(0.2)
        if any(event.f == "commit" and event.type == "ok" for event in recorder.events()[begin:]):
            return
    recorder.report_violation(f"the group did not commit within {WAIT_TIMEOUT_S} s")
