"""Connections: from a socket to a request, and from a response back to the socket.

`server` accepts a client. `connection` reads its requests, starts several at a time where that
keeps their order, and sends the responses in the order of the requests. `request_handler` decodes a
request, calls the handler of its API and encodes the response. Usual Produce requests go to
`produce_rounds` instead, which appends those of all connections together.

- `entrance` receives the clients of listeners with TLS or a login. A client is a `guest` until it
  has authenticated, and `authentication` answers it. `rejection_log` logs which clients were
  refused. `secure_listeners` has the certificates that each listener needs.
- `unsupported` words the error for an API or version that the broker does not support.
- `user_watch` logs added and deleted users, and ends the connections of deleted ones.
- `connections` bounds the memory of all connections together.
- `socket_shutdown` reads the rest from a client's socket and ends the connection.
- `encrypted_output` sends large responses over TLS in parts.
- `throttling` delays clients that exceed their quotas.
- `listeners` opens the listeners, and finds the address that clients get.
- `process` raises the limit of open files and listens for signals.
- `runtime` has the clock, the random numbers and the sockets. A simulation replaces them.
"""
