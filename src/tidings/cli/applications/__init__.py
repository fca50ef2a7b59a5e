"""The commands that test an application.

`run` has a broker around a command, notes its `usage`, and explains a `missing_client`. `trouble`
also injects faults. They share `command_options` and the `launcher`, which starts a
`temporary_broker`, and the services of a `procfile` or a `compose` file. `search_launcher` adapts
that to trouble, and warns of commands that hide the application.
"""
