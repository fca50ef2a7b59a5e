"""The load on simulated clusters.

- `clients` performs the workload through `node_clients` or `cluster_clients`, and `recording`
  writes its history.
- `churn`, `group_churn`, `transaction_churn`, `conditional_churn`, `compaction_churn`,
  `linger_churn`, `loop_producer` and `steady_producers` use the rest of the engine's API.
- `erasure_churn` deletes marked records, and searches the stores for them.
- `kafka_process`, `group_member`, `consumer_member`, `streams_member` and `share_member` speak
  Kafka's protocol through `kafka_caller`, with one request in flight.
- `queue_worker` calls the share groups of a single broker directly.
- `pipelining_producer`, `aborting_producer`, `serial_producer` and `waiting_consumer` speak it
  through a `pipeline`.
"""
