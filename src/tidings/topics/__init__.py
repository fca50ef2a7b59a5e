"""Kafka's rules for topics, shared by the broker and the embedded library.

- `names` validates topic names, and `creation` creates topics.
- `configs` validates the configs that a client sets.
- `append_rules` validates a batch before it is stored, and applies the topic's configs.
- `schema_validation` refuses records without a registered schema, if their topic requires one.
- `compaction_keys` selects the records that compaction keeps.
- `expiry` recognizes new records that retention would delete at once.
- `offsets_by_time` finds the offset for a timestamp.
- `progress` computes a group's position and lag, for every type of group.
- `share_documents` names the stored state of share groups, and starts it for added partitions.
- `share_letters` builds and recognizes the dead letters of share groups, whose `letter_headers`
  identify the original record.
- `share_retention` keeps records until the share groups that a topic names have finished them.
- `transactions` coordinates transactional producers, and `aborted` recognizes aborted batches.
- `workers` runs CPU-heavy work, such as decompression, off the event loop.
"""
