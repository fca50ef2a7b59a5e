"""Background maintenance, which bounds memory, disk space and startup time.

Start with `planner`, which says what runs next, and why.

- `planner` turns the state, the `free_space` and the node's `findings` into `jobs`. `due` has the
  rules for retention and compaction.
- `executor` runs them from a `backlog` for each purpose. `schedule` times the regular scans, and
  `copier` admits every copy of live records.
- `workers` maps each job to its code: `retention`; `releases` and `dead_sections`, which finds
  sections even when pages are damaged; `garbage` and `deletion`, after the `delete_delay`;
  `padding`; `rewriter` and `blob_sizes` for pages; `compactor`, `compaction` and `extent_copy` for
  extents, which look into batches through a `batch_format`.
- `deletion_ban` stops all upkeep that deletes something readable.
- `erasure` starts and records passes, and an `erasure_pass` tracks what one has left to do.

Two tasks need no plan:

- `trimming` writes index pages and checkpoints, and trims the journal. `page_builder` builds a
  page's blobs in steps, and `page_blobs` keeps the progress.
- `producer_expiry` expires idle producers.
"""
