"""Simulated brokers, from their sockets to the engine.

`cluster_world` creates them. Each is a `process` that can be killed or paused. `tcp` is the
network, and `watched_order` the order store. `single_broker` is a single broker without sockets.
"""
