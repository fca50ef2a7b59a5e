"""Background maintenance, which bounds memory, disk space and startup time.

- `trimming` writes index pages and checkpoints, and trims the journal. `page_builder` builds a
  page's blobs in steps, and `page_blobs` keeps the progress.
- `retention` moves log start offsets forward.
- `producer_expiry` expires idle producers.
- `compactor` chooses partitions, and `compaction` compacts them.
- `gatherer` consolidates the records of low-traffic topics, so that their pages can be deleted.
- `merger` replaces small blobs by large ones, which are sorted by partition.
- `collector`, `rewriter` and `orphans` delete garbage. `dead_sections` finds garbage
  even when pages are damaged. A `chore` continues after failures, and `deletion` deletes many
  blobs. `delete_delay` keeps garbage long enough for a failover.
- `reclaimer` frees more space on a disk that needs it. `eraser` schedules the passes of `erasure`,
  which remove every deleted byte. Both purge (`purging`) through `rewriter` and `extent_purger`.
  `blob_sizes` finds bytes that no index shows, and `workspace` fits copies on the disk.
- `padding` completes a page whose garbage would otherwise wait for more records.
- `schedule` decides when this node runs a round.
"""
