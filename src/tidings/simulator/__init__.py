"""`tidings sim`: simulates whole clusters on virtual time, reproducibly from a seed.

`command` runs a `batch` of seeds, or replays one and can shrink it. A seed determines a `plan`,
and `trace` records what happens. `runs` lists the kinds of runs:

- `node_simulation` runs Maelstrom nodes, also with `focused_plans`.
- `cluster_simulation` runs Kafka brokers with groups, from a `cluster_plan`.
- `delivery_simulation` runs brokers with pipelining producers and waiting consumers.
- `zone_simulation` runs them in three zones, which die and return.
- `liveness_simulation` runs them under faults that never end.
- `slowness_simulation` runs them on slow stores, or throttled, and bounds the waits of producers.
- `resend_simulation` runs brokers with producers that lose their connections, and resend or abort.
- `group_simulation` runs consumer and share groups on a single broker.
- `rollback_simulation` restores a backup, or promotes a lagging replica, under running nodes.
- `mistake_simulation` restores, mixes up and damages the stores between runs of nodes.
- `clone_simulation` starts brokers on copies of the stores of a running cluster.

All runs share the phases in `simulation`, and the base class in `world`.

- `nodes` simulates Maelstrom nodes, and `brokers` simulates brokers with their sockets.
- `clients` generates the load.
- `faults` injects faults.
- `judges` checks the clients' observations, the nodes' states and the stored data.
"""
