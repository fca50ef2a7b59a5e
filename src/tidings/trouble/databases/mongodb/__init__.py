"""The engine for MongoDB. The `server` makes copies, and the `gate` protects the original."""
