"""Runs an application under trouble, restarts it as Kubernetes would, and judges it.

A `task` has an `application`, and the user's `shell` commands around it. `commands` runs it once
for each plan of `tidings trouble`, and `in_test` for a test. `presets` has the forms of that
command. `baselines` runs the `variations` without trouble from which its `sources` and results are
learned, and the `examiner` repeats the `orders` of runs that differ.

The `supervisor` leads one run through its `phases` to its `result`. The `wiring` has its relays and
its `database_guard`. The `deployment` starts one of the `services` for each instance, and
`restarts` replaces those that exit or report `fatal_errors`. The `feeder`, an `input_command` or
the `request_phase` gives it the input, and `work` and `readiness` tell how far it has got.

The user's own databases have the `protection` of that guard, and of the `fenced_shell`.
"""
