"""Order and blobs in one PostgreSQL database. Requires the `postgres` extra.

`opening` checks the server and opens both stores. An append is one statement of `order`, and a put
one of `blobs`; `connections` runs them with deadlines and translates errors.

- `servers` finds the primary among the servers that a URL names; `address` parses the URL.
- `schema` has the tables, their migrations, and the settings that a server needs.
"""

from tidings.stores.postgres.blobs import PostgresBlobStore
from tidings.stores.postgres.opening import PostgresStores, open_postgres
from tidings.stores.postgres.order import PostgresOrderStore

__all__ = ["PostgresBlobStore", "PostgresOrderStore", "PostgresStores", "open_postgres"]
