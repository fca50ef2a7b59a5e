"""Conditions on records, written as in a SQL WHERE clause: `value.total > 100 or key = 'a'`.

`parser` turns a string into a `tree`, which evaluates it with SQL's three-valued logic.
`comparison` has the rules for comparing values of different types.
"""
