"""Run the peer contract suite on the TCP transport, with real sockets."""

import pytest

from tests.support.cluster.tcp_nodes import run_real, tcp_networks
from tidings.testing.contract import peers_checks

CHECKS = peers_checks(is_lossless=True)


@pytest.mark.parametrize("name", CHECKS)
def test_tcp_transport_passes_the_peer_contract(name: str) -> None:
    run_real(CHECKS[name](tcp_networks, 0))
