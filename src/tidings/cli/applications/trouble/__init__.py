"""`tidings trouble`, the command line of `tidings.trouble`.

`command` has the options, with `result_options` and `fault_options`, and `input_files` reads the
input. `tasks` turns the options into a task. `session` drives the runs and writes their
`transcript`, in which `learned`, `doubts`, `diagnosis` and `coverage` explain the results.
"""
