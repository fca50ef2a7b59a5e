"""`tidings copy`: moves the data of a broker or a cluster to other stores, while clients go on.

- `copier` does it, in the right order.
- `slots` copies the journal, and folds it to know which blobs are needed; `blobs` copies these.
- `claim` keeps a command out of the destination when another has gone on with its copy.
- `stores` says what a copy needs of its ends: `folders` for the data folder of one broker, and
  `shared` for the stores of a cluster.
"""
