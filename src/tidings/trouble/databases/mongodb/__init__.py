"""The engine for MongoDB.

The `server` makes copies. The `gate` leads `commands` to them, and refuses writes to anything else.
"""
