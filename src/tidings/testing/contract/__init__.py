"""Contract test suites, one per port. Every implementation must pass them unchanged.

They need no test framework. Each `check` has a name and runs independently on a new, empty store,
so a framework can show it as a separate case: `await order_store_checks()[name](make, seed)`.
`make(count)` is an async context manager that yields that many independent clients of one store.
The same seed produces the same calls. A violation raises `ContractError`, which quotes the sentence
of `tidings.ports`.

- `order` is the suite for order stores: sequential calls in `order_examples`, with the assertions
  of `order_assertions`, and concurrent calls in `order_races`.
- `blob` is the suite for blob stores, and `peers` the suite for networks.
- `unreliable_stores` delays and drops calls, `history` records them, and `linearizability` checks
  them.
"""

from tidings.testing.contract.blob import blob_store_checks, check_blob_store
from tidings.testing.contract.check import Check, ContractError, Make
from tidings.testing.contract.order import check_order_store, order_store_checks
from tidings.testing.contract.peers import PeersNode, check_peers, peers_checks

__all__ = [
    "Check",
    "ContractError",
    "Make",
    "PeersNode",
    "blob_store_checks",
    "check_blob_store",
    "check_order_store",
    "check_peers",
    "order_store_checks",
    "peers_checks",
]
