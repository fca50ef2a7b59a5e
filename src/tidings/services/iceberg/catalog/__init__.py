"""What readers of tables talk to, over HTTP.

`application` finds the handler. `tables` has Iceberg's REST catalog, and `objects` hands out the
files as an object store does, to whoever signs with one of the `keys` that the catalog gave out;
`signatures` checks that. `queries` hands the same files to `tidings sql` and the console, and
`table_source` selects the tables that a client may read. `visitors` knows who asks. `part` puts it
all into a broker.
"""
