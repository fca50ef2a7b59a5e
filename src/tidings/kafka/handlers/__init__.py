"""Request handlers: one function per Kafka API, grouped into modules by family.

A fetch begins in `fetch_fast_path` or `fetch`, and an offset commit in `offsets`. A group join
begins in `classic_groups`, or in `consumer_groups` with the new protocol. `produce_codec` decodes
typical Produce requests for the server's produce rounds; `produce` handles the rest.

- `api_versions`, `metadata`, `cluster`, `find_coordinator`: the first requests of a client.
  `leader_epochs` decides which clients get a leader epoch.
- `controller`, `config_resources`, `reassignments`: requests from cluster management tools.
- `topics`, `configs`, `delete_records`, `log_dirs`, `group_admin`: administration.
- `erasure` serves `tidings erase`, and `share_status` describes the jobs of a share group. Both
  are resource types of `configs`.
- `users` manages SCRAM users, and `sasl` rejects unexpected SASL requests.
- `delegation_tokens` refuses requests about them.
- `acls` and `client_quotas`: client permissions and quotas.
- `streams_groups`: Kafka Streams groups. `streams_topology` decodes and encodes their topologies.
- `share_groups` and `share_fetch`: share group membership and record delivery.
- `list_offsets`, `offset_for_leader_epoch`: offsets.
- `transactions`: transactional producer requests; `transaction_admin`: admin tool requests.

Several handlers share the other modules:

- `fetch_partition` builds the Fetch result for one partition, and `fetch_min_bytes` decides whether
  a Fetch waits. `fetch_redirects` sends a consumer to a replica in its rack. `fetch_planning`
  decides where a response from a backlog ends, and where the next begins.
- `pending_append` waits for the outcome of an append, without a task.
- `refusal` refuses one item of a request without refusing the others.
- `concurrency` applies a request's changes concurrently.
"""
