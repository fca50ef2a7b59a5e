"""Implements the `Peers` port with TCP connections between nodes.

`tcp` keeps one connection for each pair of nodes. A message waits in `outbox` until `link` sends
it. `handshake` proves that both nodes know the cluster's secret, and `channel` seals every frame.
`settings` has every bound and interval. Messages are authenticated, and between nodes with
certificates also encrypted: see `encryption`.
"""

from tidings.kafka.cluster.peers.encryption import Encryption
from tidings.kafka.cluster.peers.settings import SECRET_BYTES_MIN, PeerAddress, PeerSettings
from tidings.kafka.cluster.peers.tcp import TcpPeers

__all__ = ["SECRET_BYTES_MIN", "Encryption", "PeerAddress", "PeerSettings", "TcpPeers"]
