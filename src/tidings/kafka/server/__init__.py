"""The network layer: reads requests from client sockets and writes back the responses.

`server` accepts a client. `connection` reads its requests, runs several concurrently where ordering
allows, and sends the responses in the order of the requests. `request_handler` decodes a request,
calls the handler of its API and encodes the response. Usual Produce requests go to `produce_rounds`
instead, which batches their appends across all connections.

- `entrance` accepts clients on TLS and SASL listeners. A client is a `guest` until it
  has authenticated, and `authentication` handles its requests. `rejection_log` logs which clients
  were refused. `secure_listeners` has the certificates that each listener needs.
- `unsupported` builds the error message for an API or version that the broker does not support.
- `error_responses` fails a request with a chosen error code, for the test broker and for trouble.
- `user_watch` logs added and deleted users, and disconnects deleted users.
- `connections` bounds the total memory of all connections, and how many are closed at once.
- `socket_shutdown` drains a client's socket and shuts it down.
- `encrypted_output` sends large responses over TLS in parts.
- `throttling` delays clients that exceed their quotas.
- `listeners` opens the listeners, and determines their advertised addresses.
- `process` raises the open file limit and handles signals.
- `runtime` has the clock, the random numbers and the sockets. A simulation replaces them.
"""
