"""The designs of challenge 5b, one module each. docs/explanation/designs.md explains them.

They are `naive`, `offset_list`, `local_index`, `gossip` and `journal`. Each module defines
`create(network, rng) -> Design`. Only the selected one is imported, so that a node starts quickly.
"""

import random
from importlib import import_module

from tidings.challenge.node.design import Design, Network
from tidings.challenge.node.node import MakeDesign
from tidings.errors import InvalidRequest

MODULES = {
    "journal": "tidings.challenge.node.designs.journal",
    "naive": "tidings.challenge.node.designs.naive",
    "offset-list": "tidings.challenge.node.designs.offset_list",
    "local-index": "tidings.challenge.node.designs.local_index",
    "gossip": "tidings.challenge.node.designs.gossip",
}
"""The module of each design, with the default first."""


TRANSACTIONAL = ("journal",)
"""The designs with transactions; see `tidings.challenge.node.design.Transactional`."""


def load(name: str, *, gossip: bool = True) -> MakeDesign:
    """Import the design called `name`, and return its constructor.

    A node does this before it replies to `init`, because later requests time out after 5 seconds.
    On a busy machine, the import alone can take that long.

    Without `gossip`, the nodes of the `journal` design learn everything from the services.

    Raises:
        InvalidRequest: There is no such design, or it is not `journal` and `gossip` is off.
    """
    if name not in MODULES:
        raise InvalidRequest(f"unknown design {name!r}; choose one of {', '.join(MODULES)}")
    if not gossip and name != "journal":
        raise InvalidRequest(f"--no-gossip requires the journal design, not {name}")
    options = {} if gossip else {"gossip": False}
    module = import_module(MODULES[name])

    def create(network: Network, rng: random.Random) -> Design:
        design: Design = module.create(network, rng, **options)
        return design

    return create
