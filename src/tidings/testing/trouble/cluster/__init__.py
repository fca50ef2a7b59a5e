"""The Kafka cluster that one broker imitates under trouble.

Its `model` has `nodes`, leader `epochs`, group `members` and a `second_member`.
`commit_activity` tells whether the application is still committing.
"""
