"""HTTP for parts of a broker: metrics, the console and the schema registry.

`lazy_server` listens. When the first client comes it loads `server`, which runs an ASGI application
on uvicorn, and the application itself, usually one of Starlette. Until then HTTP costs one socket.

- `server` limits the time and memory of each client.
- `guard` rejects cross-site requests, and requests without a required login. `users` has its types.
- `forwarding` reads the headers of reverse proxies.
- `supervision` restarts an optional part that fails.
- `limits` has the limits that other packages depend on.
- `prometheus` writes metrics in Prometheus' text format.
- `markup` builds and escapes HTML and SVG, and `document` wraps it in a self-contained page.
"""
