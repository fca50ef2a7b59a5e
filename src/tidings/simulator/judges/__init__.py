"""The checks of a simulated run.

- `audit` and `reference` compare the nodes with the journal. `compacted_topic` checks compaction.
- `group_judge` and `group_audit` check consumer groups.
- `queue_judge` and `lock_judge` check share groups.
- `delivery_judge` compares what producers reported with what consumers received.
- `history_judge` compares what nodes serve after a failover with the surviving entries.
- `backup_judge` verifies and copies the stores.
"""
