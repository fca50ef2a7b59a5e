"""The commands that administer any Kafka cluster.

They are `topics`, `groups`, `queues`, `brokers`, `schemas`, `tables`, `transactions`, `acls` and
`users`. `queues` and `tables` need Tidings.

`topic_changes` and `group_reset` have subcommands of the first two. `plans` confirms a destructive
change, `config_changes` has the options for configs, and `offset_files` has a group's offsets as
CSV. `proto_imports` finds the files that a schema needs.
"""
