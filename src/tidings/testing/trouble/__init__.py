"""Finds bugs in applications by injecting the trouble that real Kafka clusters cause.

- **Injection.** `injection` decides at which request one of the `kinds` of trouble happens. It acts
  on that request, on the simulated `cluster`, or on the `relays` to other servers.
- **Runs.** `runs` searches for a failure and shrinks it. `supervision` runs and restarts an
  application's processes, each time on copies of its `databases`. `compose` provides containers.
- **Results.** `history` records what clients did, `promises` judges it, and `report` renders it.
"""
