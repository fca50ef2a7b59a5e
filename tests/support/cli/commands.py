"""Lists the commands of `tidings`, and checks command lines without running them."""

import click

from tidings.cli import main


def all_commands(group=main, prefix=""):
    """Return every command and group by its path, such as `topics create`."""
    context = click.Context(group)
    commands = {}
    for name in group.list_commands(context):
        command = commands[prefix + name] = group.get_command(context, name)
        if isinstance(command, click.Group):
            commands |= all_commands(command, f"{prefix}{name} ")
    return commands


def check_arguments(arguments):
    """Parse a command line as click does, except that its files need not exist."""
    command, context = main, click.Context(main)
    while isinstance(command, click.Group):
        name, *arguments = arguments
        command = command.get_command(context, name)
        assert command, f"unknown command: {name}"
        context = click.Context(command, context, name)
    values, extra, _ = command.make_parser(context).parse_args(arguments)
    assert not extra, f"unexpected arguments: {extra}"
    for parameter in command.params:
        if parameter.name in values and not isinstance(parameter.type, click.Path | click.File):
            parameter.process_value(context, values[parameter.name])
