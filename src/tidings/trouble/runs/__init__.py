"""Searches for a run that fails.

`search` runs plans and shrinks a failure, and `summary` reports it. `passing` decides whether runs
without a failure are a pass, and `masking` finds the faults that do not count for that. `hangs`
looks for a loss behind a hang. `causes` groups several failures, and `junit` saves results for CI.
`idle_detection` decides when an application is done, and `judging` waits for that moment and judges
its promises.
`pytest_plugin` and `pytest_runner` run tests on the `active_brokers`. `continuous_mode` is for a
broker that runs all day.
"""
