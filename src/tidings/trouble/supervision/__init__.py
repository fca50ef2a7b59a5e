"""Runs an application under trouble, restarts it as Kubernetes would, and judges it.

The immutable `task` has the user's options, and one of the kinds of `inputs`. `resources` has the
live objects of a search. A `run_context` combines both with the results of `learning`, for one run.

`commands` runs a task once for each plan of `tidings trouble`, with the user's `shell` commands
around it, and `in_test` runs an application for a test. `scheduling` decides when each run starts.

The `supervisor` leads one run through its `phases` to its `result`. The `wiring` has the run's
relays and `guards`. The `deployment` starts one of the `services` for each instance, and `restarts`
replaces the processes that exit or report `fatal_errors`. The `feeder` writes records to topics,
and `work` and `readiness` track the application's progress. `missing_topics` notices a baseline
that could not write.
"""
