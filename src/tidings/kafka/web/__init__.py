"""Hosts the broker's HTTP services.

`parts` starts them. `guard` makes visitors authenticate as Kafka clients would, and `exposure`
determines who can reach an address.
"""
