"""HTTP infrastructure for a broker's metrics, console and schema registry.

`lazy_server` listens on a socket. When the first client connects, it loads the ASGI application
(usually Starlette) and `server`, which runs it on uvicorn. Until then, the only cost is the socket.

- `server` enforces per-client time and memory limits.
- `request_head` limits and normalizes the request line and headers.
- `negotiation` handles the headers Accept and Allow.
- `bodies` reads large request bodies.
- `guard` rejects cross-site requests, and requests without a required login. `users` has its types.
- `access_token` admits only the visitors who know a random token.
- `forwarding` reads the headers of reverse proxies.
- `supervision` restarts optional components that fail.
- `limits` has the limits that other packages depend on.
- `prometheus` writes metrics in Prometheus' text format.
- `markup` builds and escapes HTML and SVG, and `document` wraps it in a self-contained page.
"""
