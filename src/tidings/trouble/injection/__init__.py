"""Injects trouble between a broker's connections and its handlers.

The `injector` applies a run's plan to each request, and `input_writer` to the layout of the input.
`consequences` observes how clients react.
"""
