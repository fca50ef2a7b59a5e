"""Reads the SQL that applications send to PostgreSQL and MySQL.

`tokens` is the only module that knows where strings, quoted names and comments end. `effects`
classifies statements as reads and writes.
"""
