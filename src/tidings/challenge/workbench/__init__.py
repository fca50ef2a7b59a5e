"""Runs nodes under the kafka workload with faults, and judges the clients' history.

`challenge` implements `tidings challenge`. `runner` carries out the phases of a run. `cluster`
starts the nodes, each as one of `processes`. `workload` generates the operations, and a client of
`client` sends each through `network` to a node. `services` answers the nodes.

- `schedule` draws faults from the seed, `partitions` draws partitions, `nemesis` applies both.
- `operations` and `message_log` record the run. `progress`, `sentinel` and `spectators` show it
  live.
- `figures`, `summary` and `report` present the result.
- `settings` has the options of a run.
"""
