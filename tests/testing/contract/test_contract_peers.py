"""Run the contract suite against each peer transport."""

import asyncio
from base64 import b64decode
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from random import Random

import msgspec
import pytest

from tests.support.stores.memory_network import MemoryNetwork, networks
from tidings.challenge.node import node
from tidings.challenge.node.designs import journal
from tidings.challenge.workbench.network import Envelope, Latency, Network
from tidings.challenge.workbench.settings import LatencyDistribution
from tidings.testing.contract import Make, PeersNode, peers_checks
from tidings.testing.loop import run

LOSSLESS = peers_checks(is_lossless=True)
LOSSY = peers_checks(is_lossless=False)

a_few_seeds = pytest.mark.parametrize("seed", range(3))


def workbench_networks(seed: int, *, is_flaky: bool) -> Make[PeersNode]:
    """Return a factory of Maelstrom journal peers on the workbench's network."""

    @asynccontextmanager
    async def make(count: int) -> AsyncIterator[Sequence[PeersNode]]:
        network = Network(
            services={},
            latency=Latency(Random(f"{seed}/latency"), LatencyDistribution.EXPONENTIAL, 20),
            rng=Random(f"{seed}/network"),
            call_later=asyncio.get_running_loop().call_later,
        )
        if is_flaky:
            network.lose(0.5)
        names = [f"n{number}" for number in range(count)]
        yield [join(network, name, names) for name in names]

    return make


def join(network: Network, name: str, names: list[str]) -> PeersNode:
    def write_line(line: bytes, _until_s: float) -> None:
        network.send(msgspec.json.decode(line, type=Envelope))

    def receive(message: Envelope) -> None:
        body = msgspec.json.decode(message.body)
        joined.received.append((message.src, b64decode(body["data"])))

    peers = journal.MaelstromPeers(node.StdioNetwork(name, names, write_line, Random(0)))
    joined = PeersNode(peers, stop=partial(network.detach_node, name))
    network.attach_node(name, receive)
    return joined


@a_few_seeds
@pytest.mark.parametrize("name", LOSSLESS)
def test_memory_network_passes_contract_check(name: str, seed: int) -> None:
    run(LOSSLESS[name](networks(partial(MemoryNetwork, seed, duplication=0.2)), seed))


@a_few_seeds
@pytest.mark.parametrize("name", LOSSY)
def test_lossy_memory_network_passes_contract_check(name: str, seed: int) -> None:
    run(LOSSY[name](networks(partial(MemoryNetwork, seed, loss=0.3, duplication=0.2)), seed))


@a_few_seeds
@pytest.mark.parametrize("name", LOSSLESS)
def test_maelstrom_peers_pass_contract_check(name: str, seed: int) -> None:
    run(LOSSLESS[name](workbench_networks(seed, is_flaky=False), seed))


@a_few_seeds
@pytest.mark.parametrize("name", LOSSY)
def test_maelstrom_peers_pass_contract_check_on_lossy_network(name: str, seed: int) -> None:
    run(LOSSY[name](workbench_networks(seed, is_flaky=True), seed))


def test_contract_requires_delivery_only_on_lossless_networks() -> None:
    assert sorted(LOSSLESS.keys() - LOSSY.keys()) == ["everything_arrives"]
