"""Keeps the application and the user's shell commands from changing the user's own data.

`database_guard` watches the application, and `fenced_shell` the shell commands. `unnamed_stores`
denies the files and servers that no option names, and `remedies` has the options for them. It asks
`written_files` and `disposable_files` about files, and `servers` about connections. `protection`
has the state that all guards share.
"""
