"""The engine for Redis and Valkey. Each run gets a `server`, whose `keys` are read as tables."""
