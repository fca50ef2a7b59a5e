"""From an append to a filled slot.

`submitter` gathers operations; `sizes` counts what they take, and `reserve` keeps disk space for
deletions. `lane` has `blob_writer` store large batches, and numbers the submission. `preference`
says which node should publish it, and `gossip` sends it there. `publisher` fills a slot.

- `ahead` holds entries that arrive before their turn.
- `lost_blobs` says what to publish of a submission whose blobs a replica lacks.
- `refused_batches` keeps a producer's later batch from overtaking one that was refused.
- `reach` says whether the order store answers this node, and `backoff` makes pauses between tries.
"""
