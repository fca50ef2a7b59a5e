"""Starts a node on stdin and stdout. This is the program for Maelstrom's `--bin`."""

import asyncio
import logging
import random
import sys
from collections.abc import Callable

import tidings
from tidings.challenge.node.designs import MODULES, load
from tidings.challenge.node.node import Node, WriteLine
from tidings.challenge.node.posix import process_age_s, require_posix
from tidings.challenge.node.stdio import serve
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest
from tidings.ports import Clock

_USAGE_ERROR = 2


class ClientClock:
    """Measures elapsed time, including while the process is paused or the machine sleeps.

    The event loop's time stops while the machine sleeps, and the wall clock can be set back. This
    clock is never slower than either. If the wall clock is set forward, pending requests appear
    older than they are and get no reply.

    Args:
        loop_time_s: Returns the event loop's time.
        wall_clock: The machine's wall clock.
    """

    def __init__(self, loop_time_s: Callable[[], float], wall_clock: Clock) -> None:
        self._loop_time_s = loop_time_s
        self._wall_clock = wall_clock
        # The wall clock's largest lead over the event loop's time so far.
        self._ahead_s = 0.0

    def now_s(self) -> float:
        """Return the time. Only differences are meaningful."""
        loop_time_s = self._loop_time_s()
        self._ahead_s = max(self._ahead_s, self._wall_clock.now_ms() / 1000 - loop_time_s)
        return loop_time_s + self._ahead_s


def run(design: str, *, gossip: bool = True) -> None:
    """Run a node of the named design until stdin ends or a signal arrives.

    `gossip` is passed to `load`.

    Raises:
        InvalidRequest: `load` rejected the arguments, or the platform is Windows.
        SystemExit: The design's background work failed. The status is 1, and the cause is logged.
    """
    require_posix("A Maelstrom node")
    logging.basicConfig(stream=sys.stderr, format="%(levelname)s %(name)s: %(message)s")
    with asyncio.Runner() as runner:
        now_s = ClientClock(runner.get_loop().time, SystemClock()).now_s
        # After a restart, requests may have been waiting since before the interpreter started.
        started_s = now_s() - process_age_s()
        make_design = load(design, gossip=gossip)

        def make_node(write_line: WriteLine) -> Node:
            return Node(make_design, random.Random(), write_line, now_s)

        try:
            runner.run(serve(make_node, now_s, started_s))
        except Exception:
            logging.getLogger(__name__).exception("the node's background work failed; exiting")
            sys.exit(1)


_HELP = """\
usage: tidings-maelstrom [DESIGN]

Run one node for Maelstrom's kafka workload. It reads messages from standard input and replies on
standard output. Let Maelstrom start it:

  maelstrom test -w kafka --bin tidings-maelstrom --node-count 2 --concurrency 2n --time-limit 20

DESIGN is one of {designs}. The first is the default.
Without Maelstrom, `tidings challenge` runs the same workload. `tidings maelstrom` has more options.

options:
  -h, --help  show this help
  --version   show the version
"""


def main(*chosen: str) -> None:
    """Parse the command line and run a node. `chosen`, if given, selects the design.

    A node must start quickly, so this does not import an argument parser.
    """
    arguments = [*chosen, *sys.argv[1:]]
    if {"-h", "--help"} & set(arguments):
        sys.stdout.write(_HELP.format(designs=", ".join(MODULES)))
        return
    if "--version" in arguments:
        sys.stdout.write(f"tidings {tidings.__version__}\n")
        return
    design, *extra = arguments or ["journal"]
    unknown = extra[:1] if design in MODULES else [design]
    if unknown:
        sys.exit(_usage_error(f"unknown argument {unknown[0]!r}; see --help"))
    if sys.stdin is not None and sys.stdin.isatty():
        sys.stderr.write("Waiting for Maelstrom's messages on standard input; see --help\n")
    try:
        run(design)
    except InvalidRequest as error:
        sys.exit(_usage_error(str(error)))


def _usage_error(text: str) -> int:
    sys.stderr.write(f"tidings-maelstrom: {text}\n")
    return _USAGE_ERROR


def journal() -> None:
    """Run a node of the `journal` design, or of the design named on the command line."""
    main()


def naive() -> None:
    """Run a node of the `naive` design."""
    main("naive")


def offset_list() -> None:
    """Run a node of the `offset-list` design."""
    main("offset-list")


def local_index() -> None:
    """Run a node of the `local-index` design."""
    main("local-index")


def gossip() -> None:
    """Run a node of the `gossip` design."""
    main("gossip")
