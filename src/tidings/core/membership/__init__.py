"""Group membership, as state machines without I/O or a clock.

Each call takes a request and the current time, and returns effects: responses to send and documents
to save.

In a classic group the leader, one of the members, assigns the partitions. `classic_group` runs the
rebalances. `members` tracks the members, the leader and the selected protocol.

In all other groups the broker assigns, and members only send heartbeats. `heartbeat_group` manages
epochs and timeouts, and `assigned_members` hands partitions over between members.

In a consumer group (KIP-848) members subscribe to topics. `consumer_group` handles the heartbeats
of `consumer_members`, and `assignors` computes the target assignment. `mixed_group` adds classic
members, and upgrades and downgrades groups.

A streams group (KIP-1071) runs the tasks of a Kafka Streams application. `streams_group` handles
the heartbeats of `streams_members`, `topology` derives the internal topics and tasks, and
`task_assignor` assigns the tasks. `task_partitions` maps tasks to partitions.

In a share group (KIP-932), `share_group`, several members read the same partition.

- `no_classic_members` rejects classic requests to share and streams groups.
- `roster` indexes the members of any group by member id and instance id.
- `messages` defines the requests, responses and effects.
- `document` is the stored form of a group, and `group_encoder` encodes only what has changed.
- `subscription` encodes and decodes the metadata and assignments of classic consumers.
"""
