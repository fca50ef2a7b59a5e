"""Injects trouble between a broker's connections and its handlers.

For each request that the `injector` sees, `moments` finds where it makes progress. `schedule` draws
from the seed of the `plan` whether an event happens there, within the limits of a `scope` and of
client `libraries`. The event acts on the `exchange`, using `messages`, `error_responses` and
`fetches`. `outages` and `redeliveries` go beyond one request, and `instances` tells the
application's processes apart. `input_writer` and `transaction_writer` write to the log directly.
`consequences` and `rejoins` observe how clients react.
"""
