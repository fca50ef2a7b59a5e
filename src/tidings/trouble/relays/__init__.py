"""Trouble for an application's requests to other servers.

`addresses` points the application at a `relay`, which finds moments in its requests, and tells
them apart by their `request_shapes`. Trouble acts on the `link` of one connection, which follows
`http_traffic` and can cause `deadlocks`.

A relay is a `forwarder` with trouble, and has a `channel` to each side. A database's relay also has
a `gate`, which terminates `tls` and refuses forbidden requests. Requests for `telemetry` get no
faults.
"""
