"""The HTTP interface for table readers.

`application` routes requests. `tables` implements Iceberg's REST catalog. `objects` serves the
files over the S3 protocol. Requests must be signed with a key from `keys`, which `signatures`
verifies. `visitors` authenticates users, and `web_part` adds the catalog to a broker.
"""
