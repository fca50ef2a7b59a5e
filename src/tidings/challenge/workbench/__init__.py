"""Runs nodes under the kafka workload with faults, and checks the clients' history.

`challenge` implements `tidings challenge`, and `runner` executes the phases of a run. `cluster`
starts the nodes as `processes`. `workload` generates the operations, and a `client` sends each one
through the `network` to a node. `services` implements lin-kv and the other services.

- `envelope` and `replies` are Maelstrom's message schemas. `diagnostics` collects violations,
  `node_logs` finds the stack traces that may explain them, and `exchanges` the endless retries.
- `schedule` plans faults from the seed, `partitions` generates partitions, and `nemesis` injects
  the faults.
- `operations` and `message_log` record the run. `progress`, `live_checker` and `displays` show it
  live.
- `figures`, `summary` and `report` present the result.
- `settings` has the options of a run.
"""
