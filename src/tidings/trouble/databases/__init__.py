"""Gives each run a scratch copy of the user's database, and reads the copy's tables.

`database` has what a search needs, whichever way it starts the application. `engine` describes what
`postgres`, `mysql`, `sqlite`, `mongodb` and `redis` each provide for it, and `variables` lead to a
copy. `existing_files` recognizes writes to the user's other database files, and `suggestions`
builds the options for a database that the command line lacks.

The original is only read, and none of its sessions is ended. A database is dropped only by the
search that has created it, or if it is marked as a scratch copy and its search has ended.
"""

from tidings.trouble.databases.database import (
    Database,
    RunDatabase,
    advance_sequences_of,
    changes_of,
    read_databases,
)

__all__ = ["Database", "RunDatabase", "advance_sequences_of", "changes_of", "read_databases"]
