"""The commands for Gossip Glomers.

They are `challenge` (also `tidings check`) and `maelstrom`. `maelstrom_options` has Maelstrom's
options, and `run_folders` saves runs.
"""
