"""Learns from runs without trouble which results to expect.

`baselines` runs `variations` of the input, and stores the outcome in `learned`. `short_form`
extends it for command lines without a stated promise, and finds the application's `sources`.

If a run with trouble has other results, the `examiner` repeats its input `orders` without trouble.
`second_opinion` tests whether the suggested options would resolve a doubt.
"""
