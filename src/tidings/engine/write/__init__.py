"""The write path: from an append to a filled slot.

`submitter` admits each `request` to the `request_queue`; `sizes` measures it, and `reserve` keeps
disk space free for deletions. `uploader` stores each `upload` of large batches through
`blob_writer`, as fast as the `link` allows. The submitter then gathers what is ready, and a `lane`
numbers the submission. `preference` chooses the node that should publish it, and `gossip` sends it
there. `publisher` fills a slot.

- `blob_gossip` passes new blobs to the other nodes, within a zone or to all.
- `contents` leaves abandoned operations out of a late submission, and distributes its results.
- `early_entries` buffers entries that arrive out of order.
- `linger` lets the batches of some topics wait for a shared blob, and `handovers` keeps their
  order when a producer moves to another node.
- `lost_blobs` decides what to publish when a replica lacks a submission's blobs.
- `places` reserves a position in the queue, and `queue_totals` keeps the size of the queue.
- `refused_batches` keeps a producer's later batch from overtaking a rejected one.
- `reachability` tracks whether the order store is reachable.
"""
