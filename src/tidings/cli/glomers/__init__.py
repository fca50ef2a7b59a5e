"""The commands for Gossip Glomers and the simulator.

They are `challenge` (also `tidings check`), `maelstrom` and `sim`. `maelstrom_options` has
Maelstrom's options, and `run_folders` saves runs.
"""
