"""`tidings copy`: backs up, restores or moves a log while its clients keep running.

- `copier` runs the steps of a copy in order.
- `slots` copies the journal, and folds it to learn which blobs are needed. `blobs` copies those
  blobs. `salvage` reads those whose damage affects only deleted records.
- `finishing` prepares a snapshot for its use, through the `destination_log`.
- `claim` records which process is writing to the destination, and from which source.
- `stores` defines the interfaces of a source and a destination. `folders` implements them for a
  data folder, and `shared` for the stores of a cluster.
"""
