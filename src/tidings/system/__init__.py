"""Helpers for the process that Tidings runs in. They know nothing about logs or Kafka.

- `backoff` doubles the delay between retries.
- `child_process` runs a module in another process, and exchanges messages with it.
- `event_loop` chooses the event loop of a server.
- `extras` detects optional dependencies, and explains how to install them.
- `fair_clock` leaves out the time for which other processes wait for a CPU.
- `fence` keeps a user's command away from some servers and files, or intercepts its connections.
- `foreground` runs a `process` with our terminal and signals, as a shell runs a job.
- `headroom` tells whether the machine has room for more work.
- `local_ports` finds out which addresses are local, and which ports are in use.
- `log_throttle` limits how often a recurring problem is logged.
- `loopback` makes the two addresses of localhost act as one.
- `memory_limit` reads the limit of the process's cgroup.
- `open_files` keeps some file descriptors in reserve.
- `outage_log` logs a failure that is retried, and its end.
- `process` starts and stops a user's command, and `process_group` signals all that it has started.
- `real_time` has the clocks that an application's tests cannot freeze.
- `shell` quotes a command for the user's shell.
- `shielding` waits for a future without cancelling it.
"""
