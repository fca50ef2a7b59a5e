"""Runs an application under trouble, and judges it.

`commands` runs a `task` once for each plan. `baselines` adds the runs without trouble from which
its `sources` and results are learned, in several `variations`. `in_test` runs an application from
within a test instead. The `supervisor` leads one run to its `result`: the `deployment` starts one
of the `services` for each instance, `readiness` tells when they have started, the `feeder` or an
`input_command` writes the input, and the `database_guard` checks that they use their copies.
"""
