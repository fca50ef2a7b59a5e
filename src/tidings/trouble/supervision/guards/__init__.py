"""Keeps the application and the user's shell commands from changing the user's own data.

`database_guard` watches the application, and `fenced_shell` the shell commands. `unnamed_stores`
covers the databases and brokers that no option names, and `remedies` has the options for them.
`written_files` tracks all other files. `protection` has the state that all guards share.
"""
