"""Sends the records of a topic to another one, for `tidings resend` and the console.

- `steps` divides the selected letters, and the `sender` sends one step at a time. A `plan` sorts
  letters by their origins.
- The `account` is kept in the cluster, and says which letters were sent. Its `entries` add up to a
  `tally`, which keeps offsets in an `offset_set`. `old_commits` reads what version 0.7.0 has sent.
- `upkeep` deletes the letters of a queue that are dealt with, and the entries of deleted letters.
"""
