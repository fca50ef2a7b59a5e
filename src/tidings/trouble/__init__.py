"""Finds bugs in applications by injecting the trouble that real Kafka clusters cause.

- **Runs.** `supervision` runs and restarts an application's processes, each time on copies of its
  `databases`, and `compose` does so for containers. `http_input` sends it requests.
  `runs` searches for a failure and shrinks it.
  Runs happen on a `hosted_broker`, whose address is in the variables of `environment`.
- **Injection.** `planning` chooses among the `kinds` of trouble, and `injection` causes them: on
  the `wire`, in the simulated `cluster`, or in the `relays` to other servers.
- **Results.** `history` records what clients did, `promises` judges it, and `report` renders it.
"""
