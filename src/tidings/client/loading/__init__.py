"""Loads many records into a topic, for the command line and the console.

- `outgoing` converts a file's rows to records, and `loader` sends them.
- An interrupted load continues from its `account` of source offsets, or from a `resume_point` if
  the records have no offsets.
- `dead_letters` decides how a record is sent again, and `key_placement` infers a partitioner.
"""
