"""The HTTP interface for readers of tables.

`application` routes requests. `tables` implements Iceberg's REST catalog. `objects` serves the
files as S3 does, to requests that are signed with one of the catalog's `keys`; `signatures`
verifies them. `visitors` authenticates users, and `part` adds the catalog to a broker.
"""
