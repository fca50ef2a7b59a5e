"""`tidings trouble`, the command line of `tidings.testing.trouble`.

`command` has the options, and `input_files` reads the input. `session` prints the runs, and
`diagnosis` and `coverage` explain the results.
"""
