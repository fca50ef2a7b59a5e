"""Decides which trouble a run gets.

A `plan` has a seed, from which the `schedule` draws events. From a baseline run, `seeds` chooses
random seeds, and `targeting` plans runs that cover the `pairs` of faults and `moment_classes`.
`directed_runs` adds the faults that need a particular state, `last_input` those at the very end,
and `retries` plans faults again that have not fired, or that other trouble has masked.
`error_paths` adds a run for each dead-letter topic that only a fault has revealed.
"""
