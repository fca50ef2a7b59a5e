"""Starts a node of one design on stdin and stdout: what Maelstrom's `--bin` is given."""

import asyncio
import logging
import random
import sys

import tidings
from tidings.challenge.node.client_clock import ClientClock
from tidings.challenge.node.designs import MODULES, load
from tidings.challenge.node.node import Node, WriteLine
from tidings.challenge.node.posix import require_posix
from tidings.challenge.node.stdio import serve
from tidings.clock import SystemClock
from tidings.errors import InvalidRequest

_USAGE_ERROR = 2


def run(design: str, *, gossip: bool = True) -> None:
    """Serve with the design of that name until stdin ends or a signal comes, then return.

    `gossip` is for `load`.

    Raises:
        InvalidRequest: `load` refused, or this is Windows.
        SystemExit: The design's background work failed; status 1, the reason on stderr.
    """
    require_posix("A node of the challenge")
    logging.basicConfig(stream=sys.stderr, format="%(levelname)s %(name)s: %(message)s")
    with asyncio.Runner() as runner:
        now_s = ClientClock(runner.get_loop().time, SystemClock()).now_s
        # Before the import: init may be waiting since now.
        started_s = now_s()
        make_design = load(design, gossip=gossip)

        def make_node(write_line: WriteLine) -> Node:
            return Node(make_design, random.Random(), write_line, now_s)

        try:
            runner.run(serve(make_node, now_s, started_s))
        except Exception:
            logging.getLogger(__name__).exception("the node's background work failed; it ends")
            sys.exit(1)


_HELP = """\
usage: tidings-maelstrom [DESIGN]

Runs one node of the kafka workload: it reads Maelstrom's messages from standard input, and answers
on standard output. Maelstrom starts it:

  maelstrom test -w kafka --bin tidings-maelstrom --node-count 2 --concurrency 2n --time-limit 20

The designs are {designs}; the first is the default.
Without Maelstrom, `tidings challenge` runs the same workload. `tidings maelstrom` has more options.

options:
  -h, --help  show this text
  --version   show the version
"""


def main(*chosen: str) -> None:
    """Do what a launcher's arguments say: run a node, of the design `chosen` if there is one.

    A node has to answer soon after its start, so this imports nothing to read them.
    """
    arguments = [*chosen, *sys.argv[1:]]
    if {"-h", "--help"} & set(arguments):
        sys.stdout.write(_HELP.format(designs=", ".join(MODULES)))
        return
    if "--version" in arguments:
        sys.stdout.write(f"tidings {tidings.__version__}\n")
        return
    design, *others = arguments or ["journal"]
    wrong = others[:1] if design in MODULES else [design]
    if wrong:
        sys.exit(_refuse(f"unknown argument {wrong[0]!r}; see --help"))
    if sys.stdin is not None and sys.stdin.isatty():
        sys.stderr.write("This node waits for Maelstrom's messages on standard input; see --help\n")
    try:
        run(design)
    except InvalidRequest as error:
        sys.exit(_refuse(str(error)))


def _refuse(text: str) -> int:
    sys.stderr.write(f"tidings-maelstrom: {text}\n")
    return _USAGE_ERROR


def journal() -> None:
    """Run a node of the `journal` design, or of the one that an argument names."""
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
