"""The clock, random numbers and sockets of a broker. A simulation replaces them."""

import random
import socket
import time
from collections.abc import Callable

import msgspec

from tidings.clock import SystemClock
from tidings.core.pages import PageFormat
from tidings.kafka.server.listeners import listen
from tidings.ports import Clock
from tidings.topics.workers import Workers, WorkerThreads


class Runtime(msgspec.Struct, frozen=True, kw_only=True):
    """The system resources that a broker uses."""

    clock: Clock = msgspec.field(default_factory=SystemClock)
    real_clock: Clock | None = None
    """See `Broker.real_clock`."""
    rng: random.Random = msgspec.field(default_factory=random.Random)
    """The random number generator for choices that are not security-sensitive."""
    secret_rng: random.Random = msgspec.field(default_factory=random.SystemRandom)
    """The generator for ids and keys that must be unique and unguessable."""
    listen: Callable[[str, int], socket.socket] = listen
    """Binds an address; see `tidings.kafka.server.listeners.listen`."""
    now_s: Callable[[], float] = time.perf_counter
    """A monotonic clock, used to measure how long requests block the event loop."""
    make_workers: Callable[[], Workers] = WorkerThreads
    page_format: PageFormat | None = None
    """See `tidings.engine.log.Log`."""
