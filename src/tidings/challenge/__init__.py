"""Gossip Glomers challenge 5: a Kafka-style log on Maelstrom.

- `node` has the five designs, as Maelstrom nodes.
- `workbench` runs any node under Maelstrom's kafka workload, without Maelstrom.
- `checker` checks the history of a run, as Jepsen does.
"""
