"""Simulated Maelstrom nodes.

`node_world` creates them. `incarnation` is one process of a node, from start to crash. `storage`,
`faulty_stores`, `watched_service` and `network` form its environment. `rollback_world` has engine
nodes whose order store goes back in time, and `batches` their batch format.
"""
