"""Learns from runs without trouble which results to expect.

`baselines` runs `variations` of the input, and stores the outcome in `learned`. `first_baselines`
extends it with the runs that precede a service's first fault, and finds the service's `sources`.

If a run with trouble has other results, the `examiner` repeats its input `orders` without trouble.
`second_opinion` tests whether the suggested options would resolve a doubt.
"""
