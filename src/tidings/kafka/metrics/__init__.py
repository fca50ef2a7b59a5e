"""Metrics, health and readiness, as described in docs/reference/metrics.md.

`service` instruments a broker and serves the endpoints of `http`, in the format of
`tidings.web.prometheus`.

- `requests`, `stores` and `appends` update counters while the broker runs.
- `state` and `groups` read gauges at scrape time.
- `startup` responds to health checks until the broker has started.
"""
