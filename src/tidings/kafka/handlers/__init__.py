"""The handlers: one function for each API of Kafka, in files by family.

A fetch begins in `fetch_few` or `fetch`, a group join in `classic_groups` or, by the new protocol,
in `consumer_groups`, an offset commit in `offsets`. `produce_codec` reads usual Produce requests
for the server's rounds; `produce` handles the others, and `produce_large` those that take long.

- `api_versions`, `metadata`, `cluster`, `find_coordinator`: the first requests of a client.
- `controller`, `config_resources`, `reassignments`: requests of tools that manage a cluster.
- `topics`, `configs`, `delete_records`, `log_dirs`, `group_admin`: administration.
- `users` manages users with a password; `sasl` answers logins that are not needed.
- `acls` and `client_quotas`: rights and limits of clients.
- `streams_groups`: groups of Kafka Streams. `streams_topology` reads and writes their topologies.
- `share_groups` and `share_fetch`: share groups, and the records of their members.
- `list_offsets`, `offset_for_leader_epoch`: offsets.
- `transactions`: requests of transactional producers; `transaction_admin`: those of tools.

Several handlers share the other modules:

- `fetch_partition` says what a client is told of one partition.
- `pending_append` waits for the outcome of an append, without a task.
- `refusal` refuses one item of a request without refusing the others.
- `concurrency` carries out many changes of one request.
"""
