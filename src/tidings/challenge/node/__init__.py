"""A node for Maelstrom's kafka workload: JSON lines on stdin and stdout.

`launch` imports the design and starts a node. `stdio` reads a request and `protocol` decodes it.
`node` passes it to the design, sets the deadline and answers. `design` is the interface of the
`designs`. `client_clock` tells how long a client has waited, also while this process was stopped.

The designs without the engine share these modules:

- `layout` names all keys; `records`, `growing_list`, `offset_counter` and `committed_offsets`
  store them.
- `group_commit` gathers sends, and `polling` reads many keys at once.
- `offset_index` and `news` hold what the design `gossip` knows, and what it has yet to send to
  other nodes.
- `freshness` makes seq-kv show its newest state.
- `posix` has what Windows lacks: signals to process groups, and pipes that do not block.
- `bounded` is a cache; `concurrently` works on many items at once.
"""
