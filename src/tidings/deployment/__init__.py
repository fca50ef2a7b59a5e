"""Opens the stores of a log and chooses the engine settings that suit them.

- `standalone` is the storage of a single broker or an embedded log.
- `shared` opens the stores of a cluster, at the URLs in `location`.
- `waiting` repeats a step of the start while a store fails, and `cells` changes a shared cell.
- `identity` reads or creates the cluster's id and secret.
- `registrations` is the stored list of the cluster's brokers, and `liveness` judges them.
- `decision` says whether a process may use a blob store. The evidence comes from `ownership`,
  `contents`, `completeness`, `proof` and `deletion_guard`, whose calls
  `retrying_stores` retries.
- `admission` applies the decision to a broker and keeps it in its `generation`. `store_check`
  applies it to `tidings copy` and `tidings adopt`.
- `range_check` refuses a blob store that ignores ranges, and `older_brokers` a cluster in which
  unsupported versions run.
- `memory_budget` scales caches and buffers down to a memory limit.
- `stored_configs` encodes the broker configs that clients have changed.
- `stored_retention` keeps the defaults that can delete something with the data.
"""
