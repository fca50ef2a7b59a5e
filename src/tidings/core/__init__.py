"""The pure core: the stored formats, the fold, and the index of records.

Nothing here awaits, logs, reads a clock, draws a random number or does I/O.

`state` folds one `entry` at a time, and `fold` has the effect of each operation. For an append,
`limits` validates the operation, `producers` drops duplicates, and `partition` assigns offsets and
indexes the batch. `results` defines the outcomes. `idle_producers` finds the producers that can be
forgotten.

- `transactions` holds transactional ids and their open transactions; `isolation` tracks which
  records are committed.
- `topics` and `groups` hold topics, committed offsets and the documents of consumer groups.
- `shared_documents` holds users, ACLs, group configs and other cluster-wide state.
  `table_documents` defines the shared documents for Iceberg tables.
- `membership` has the group state machines.
- `sharing` has the terms of share groups, and `share_partition` their state machine for one
  partition. `share_runs` indexes its records, and `share_parts` cuts them into documents.
- `name_pattern` matches names with regular expressions.
- `pages` defines the stored index; `segments` moves a page's inline records to a blob.
  `blob_names` names both, and checkpoints. `encoded_list` decodes index entries on access.
- `extents` are the compacted part of a partition.
- `salvage` decodes entries that contain values of the wrong type.
- `checkpoint` stores the whole state, and `documents` frames and checks everything that is stored.
  `table` lets a checkpoint capture large dictionaries without copying them.
- `levels` defines the format levels that let adjacent versions fold the same journal, and
  `needed_levels` finds the level that an operation requires. `space` classifies operations by disk
  usage.
- `steps` lets a caller interrupt a long computation.
- `collection`, `rewriting` and `blob_numbers` track which stored data is garbage. `live_blobs`
  finds the blobs that a state needs.
"""
