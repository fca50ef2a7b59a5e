"""What the benchmarks `broker`, `cluster` and `scale` share.

- `brokers` starts the brokers that are measured, and `processes` reads their CPU time and memory.
- `session` lets the brokers take turns, and keeps one failure from ending a run.
- `warm_up` repeats a measurement until its result stops improving.
- `table` collects the results of all rounds, and renders them as Markdown.
"""
