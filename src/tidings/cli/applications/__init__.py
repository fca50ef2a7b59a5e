"""The commands that test an application.

`run` has a broker around a command. `trouble` also injects faults.
They share `command_options`.
"""
