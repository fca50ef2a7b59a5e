"""The pure core: the stored formats, the fold, and the index of records.

Nothing here awaits, logs, reads a clock, draws a random number or does I/O.

An append reaches `state`, which folds the next `entry`. `limits` checks the operation, `producers`
drops repeats, and `partition` assigns offsets and indexes the batch. `results` has the outcomes.
`usual_appends` does the same for most batches in compiled code, `_fold.c`. `idle_producers` finds
the producers that can be forgotten.

- `transactions` holds transactional ids and their open transactions; `isolation` knows which
  records are committed.
- `topics` and `groups` hold topics, committed offsets and the documents of consumer groups.
- `shared_documents` holds users, ACLs, configs of groups, and whatever else all nodes must know.
  `table_documents` are those about Iceberg tables.
- `membership` has the state machines of groups, and `sharing` the one of a partition in a share
  group.
- `name_pattern` matches names with regular expressions.
- `pages` is the index that is stored; `segments` says where its inline records go.
- `extents` are the compacted part of a partition.
- `salvage` reads entries that have values of wrong types.
- `checkpoint` stores the whole state, and `documents` frames and checks everything that is stored.
- `levels` numbers the rules by which neighboring versions fold the same journal, and
  `needed_levels` finds the level that an operation requires. `space` classifies its disk usage.
- `collection`, `rewriting` and `blob_numbers` know which stored data is garbage.
"""
