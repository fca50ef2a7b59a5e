"""Loads many records into a topic, for the command line and the console.

- `outgoing` converts a file's rows to records, a `spool` keeps them after their check, and
  `loader` sends them.
- An `account` has the outcome of each record. An interrupted load continues at its
  `source_offsets`, or at a `resume_point` if the records have no offsets. `advice` says what to do
  if the next input does not fit.
- A `guard` stops a load before a harmful record, and `file_check` applies it to whole files first.
  It asks its `target` about the topic. `key_placement` infers the topic's partitioner,
  `retention` finds the records that the topic would delete at once, and `plain_json` those that
  lack its schema.
- `dead_letters` decides how a record is sent again.
- `letters` gives each dead letter its job, from the original record if necessary. A
  `letter_filter` searches those jobs.
"""
