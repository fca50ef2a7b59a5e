"""Runs an application under trouble, restarts it as Kubernetes would, and judges it.

A `task` has an `application`, and the user's `shell` commands around it. `commands` runs it once
for each plan of `tidings trouble`, and `in_test` for a test. `baselines` adds the runs without
trouble from which its `sources` and results are learned, in several `variations`.

The `supervisor` leads one run to its `result`. The `deployment` starts one of the `services` for
each instance, and the `feeder` or an `input_command` writes the input. Meanwhile it observes
`readiness`, `fatal_errors` and the `database_guard`.
"""
