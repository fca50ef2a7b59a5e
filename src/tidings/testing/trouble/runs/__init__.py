"""Searches for a run that fails.

From a baseline run, `seeds` chooses random seeds, and `targeting` plans runs that cover the `pairs`
of faults and `moment_classes`. `search` runs them and shrinks a failure, and `summary` reports it.
`causes` groups several failures, and `junit` saves results for CI. `idle_detection` decides when an
application is done. `pytest_plugin` and `pytest_runner` run tests on the `active_brokers`.
`continuous_mode` is for a broker that runs all day.
"""
