"""Reads and rewrites the Kafka `messages` that pass through trouble.

`fetches` hides the differences between versions of Fetch.
"""
