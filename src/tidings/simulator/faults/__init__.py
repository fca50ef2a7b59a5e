"""Fault injection for simulated clusters.

- `nemesis` injects the plan's lasting faults. `fault_model` and `tcp_fault_model` delay and drop
  messages.
- `hardship` has faults that last until the nodes have made progress.
- `tiny_steps` makes long tasks pause often, and for some time.
- `sweep` fails each call of a run in turn.
- `damage` makes a page unreadable.
- `bucket` is a blob store that an operator copies, damages and restores.
- `copy_faults` fails the store calls of `tidings copy`, and kills it.
"""
