"""Plans destructive changes, for the commands, the console and the image's tools.

A planner validates a change, and returns a `plan`: what the change would do now, and how to make
it. A front end parses the change, shows the plan, and gets the user's confirmation. It then calls
the planner again, and follows the new plan only if its terms are the confirmed ones.

- `resets` moves the offsets of a group.
- `purges` deletes the oldest records of a topic.
- `alterations` changes configs, and `config_losses` finds what new configs would delete.
  `contents` reads a small topic for that.
- `deletions` deletes topics, groups and committed offsets.
- `queues` creates, alters and deletes queues.
- `quotas` sets and removes limits.
- `users` deletes a user, with or without the user's ACLs and quotas.
- `groups` and `acls` have what the planners for groups, and those for ACLs, share.
"""
