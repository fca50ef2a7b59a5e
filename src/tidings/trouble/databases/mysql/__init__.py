"""The engine for MySQL and MariaDB.

The `server` makes copies in a `session` and shifts their `sequences`, and the `reader` finds their
changes. The `gate` refuses `statements` that name the original, and gives clients a `login`
without the right to change it.
"""
