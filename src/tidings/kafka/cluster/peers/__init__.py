"""Implements the `Peers` port with TCP connections between nodes.

`tcp` keeps one connection for each pair of nodes. A message waits in `outbox` until `link` sends
it. `handshake` proves that both nodes know the cluster's secret, and `channel` seals every frame.
`settings` defines the limits and intervals. Messages are authenticated, and are also encrypted if
the nodes have certificates; see `encryption`.
"""

from tidings.kafka.cluster.peers.encryption import Encryption
from tidings.kafka.cluster.peers.settings import SECRET_BYTES_MIN, PeerAddress, PeerSettings
from tidings.kafka.cluster.peers.tcp import TcpPeers

__all__ = ["SECRET_BYTES_MIN", "Encryption", "PeerAddress", "PeerSettings", "TcpPeers"]
