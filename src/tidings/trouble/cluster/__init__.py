"""The Kafka cluster that one broker imitates under trouble.

Its `model` has `nodes`, leader `epochs`, group `members` and a `second_member`. `instances` tells
the application's processes apart, and `commit_activity`, `rejoins` and `topic_requests` observe
them.

Trouble happens at the `moments` at which a request makes progress, within the limits of a `scope`
and of client `libraries`. It acts on the `exchange` of one request and its response. `outages` and
`redeliveries` last longer, and `transaction_writer` writes to the log directly.
"""
