"""SASL password authentication, for brokers and clients.

`exchange` is the interface of a mechanism; `scram` and `plain` implement it.
"""
