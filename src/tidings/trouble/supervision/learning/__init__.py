"""Learns from runs without trouble which results to expect.

`baselines` runs `variations` of the input, finds the application's `sources`, and stores the
outcome in `learned`. If a run with trouble has other results, the `examiner` repeats its input
`orders` without trouble. `second_opinion` tests whether suggested options would resolve a doubt.
"""
