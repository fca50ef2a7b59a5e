"""Additions to Kafka's protocol that only Tidings brokers and clients use."""

CATALOG_ENDPOINT = 100
"""The endpoint type for which DescribeCluster returns the broker's Iceberg catalog.

Kafka defines types 1 and 2, and other brokers reject this one. `rack` is `http` or `https`.
"""
