"""Loads many records into a topic, for the command line and the console.

- `outgoing` converts a file's rows to records, a `spool` keeps them after their check, and
  `loader` sends them.
- An `account` has the outcome of each record. An interrupted load continues at its
  `source_offsets`, or at a `resume_point` if the records have no offsets. `advice` says what to do
  if the next input does not fit.
- `dead_letters` decides how a record is sent again, and `key_placement` infers a partitioner.
- `originals` completes the dead letters of share groups.
- `resender` sends the steps of a `resend_plan`, and records them in a `resend_ledger`.
- `retention` finds the records that the topic would delete at once.
"""
