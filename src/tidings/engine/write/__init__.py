"""The write path: from an append to a filled slot.

`submitter` gathers operations, `sizes` measures them, and `reserve` keeps disk space free for
deletions. `lane` stores large batches through `blob_writer`, and numbers the submission.
`preference` chooses the node that should publish it, and `gossip` sends it there. `publisher` fills
a slot.

- `early_entries` buffers entries that arrive out of order.
- `lost_blobs` decides what to publish when a replica lacks a submission's blobs.
- `refused_batches` keeps a producer's later batch from overtaking a rejected one.
- `reach` tracks whether the order store is reachable, and `backoff` paces retries.
"""
