"""The engine for PostgreSQL.

The `server` makes copies in a `session`, or from `dumps`, and the `reader` finds their changes. The
`gate` keeps clients away from the original, and from the user's replication `slots`.
`statements` finds the SQL that the gate must refuse.
"""
