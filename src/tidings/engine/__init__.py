"""The log engine: all asynchronous logic, built on the ports and independent of any protocol.

`log` is the public interface, and `calls` has its methods. `journal` folds the entries of all nodes
in slot order. The engine does not depend on any particular store.

- `write` is the write path, from an append to a filled slot.
- `read` is the read path, from an offset to the bytes of its batch.
- `upkeep` bounds memory use, disk use and startup time.

`parts` wires up the components of a log. `settings` defines all limits and intervals. `retries`
repeats failed calls to the blob store. `wakeup` wakes background tasks. `barriers` shares reads of
the order store among the callers that need the newest state. `watch` wakes the requests that wait
for records, and `cache` keeps values in memory.
"""
