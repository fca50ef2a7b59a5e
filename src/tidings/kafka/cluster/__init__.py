"""Runs several brokers as a cluster on shared stores.

`joining` adds a starting broker to the cluster, under one of the free `node_ids`. `presence` keeps
the broker registered, `roster` tracks which brokers are alive, and `standing` is the broker's own
state. `agreed_level` determines the format level during an upgrade. `membership` is the interface
that `serve` uses.

- `peers` connects the brokers over TCP, and `peer_heartbeats` keeps them listed on a slow store.
- `dropped_brokers` remembers the brokers that must be told to send their clients away.
- `blob_probe` checks the blob store, and whether this broker alone has lost it.
- `preferences` chooses a broker for each partition and group.
- `metrics` reports a broker's view of the others.
- `cost` and `prices` estimate what a cluster costs.
- `settings` defines the limits and intervals.
"""
