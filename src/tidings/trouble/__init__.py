"""Finds bugs in applications by injecting the trouble that real Kafka clusters cause.

- **Runs.** `supervision` runs and restarts an application's processes, each time on copies of its
  `databases`, and `compose` does so for containers. `http_input` sends it requests.
  `runs` searches for a failure and shrinks it.
  Runs happen on a `hosted_broker`, whose address is in the variables of `environment`.
- **Injection.** `planning` chooses among the `kinds` of trouble, and `injection` causes them: on
  the `wire`, in the simulated `cluster`, or in the `relays` to other servers. `server_types`
  lists the servers that trouble recognizes, and `sql` reads the statements sent to them.
- **Results.** `history` records what clients did, `promises` judges it, and `report` renders it.
  `passwords` keeps logins out of all output.

docs/glossary.md defines the terms. The life of a search:

1. The command resolves its options into an immutable *task*, with one kind of input. For a compose
   file, `compose` first starts the stack once, to see what each service does.
2. `supervision` runs the service without trouble. From these *baselines*, `promises` learns which
   results to expect.
3. `planning` plans runs that pair each fault with each step of the service.
4. Each run gets an empty broker, and copies of the databases behind relays. Runs overlap if they
   cannot affect each other. `supervision` feeds the service, `injection` causes the faults, and
   `history` records what happens.
5. `promises` judges that history, without I/O. If the results differ, further baselines may explain
   the difference. A difference that remains is a violation, or a *doubt* for the user to judge.
6. `runs` shrinks a failing run to the faults that it needs.
"""
