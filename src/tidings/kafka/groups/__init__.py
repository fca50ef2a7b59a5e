"""Coordination of consumer, streams and share groups.

The JoinGroup handler calls `group_coordinator`, which checks that this broker coordinates the
group. `live_groups` loads the group if it is not in memory. `live_group` passes the request to the
state machine in `tidings.core.membership` and executes the effects: it saves the group through
`group_log`, then responds to the members.

Members of a share group fetch from partition leaders. `sharing` puts these parts together, and
accepts acknowledgements:

- `session_keeper` opens and ends the `share_sessions`, and so decides when locks end early.
- `share_delivery` serves fetches. `share_reads` reads as many records as a member can acquire, and
  `share_read_ahead` those of the next deliveries.
  Fetches that find no records wait in the partition's `waiting_line`.
- `led_partitions` finds the partitions that a request names, `share_partitions` loads them, and
  each `live_share_partition` saves itself.
- `share_upkeep` does what no request comes across, such as locks that expire without a fetch.
- `dead_letters` writes the records that a group gives up on to its dead-letter topic, with the help
  of `letter_intents` during an upgrade.
- `share_incidents` counts and logs the records that a group repeats, gives up on, or loses.
- `job_ages` finds how long a group's oldest job has waited.
- `share_clients` recognizes members on any broker.

Other modules:

- `entry_parts` splits commits that cover many partitions.
- `turnstile` limits group requests per event loop iteration, so that other clients are served.
- `limit_warnings` logs that a group limit was reached.
- `group_errors` maps group errors to Kafka error codes.
- `offset_mirror` copies offsets and groups to `__consumer_offsets`, as `offset_records`.
- `offset_retention` deletes the committed offsets of empty groups.

The life of a classic group's join:

1. `live_groups` loads the group from the journal if necessary. The state machine returns the
   responses to send, and a document to save.
2. A new generation, and later its assignments, are saved in the journal before any member learns
   of them.
3. Each save raises the document's version. An offset commit must name that version, so the commits
   of a former coordinator are refused. From there, a commit takes the path of a produce request.
4. Heartbeats write nothing. A timer in `live_group` removes silent members.

With `group.protocol=consumer`, members send only heartbeats:

1. The state machine updates the member. If the members, subscriptions or topics have changed, it
   computes a new target assignment.
2. It moves the member towards that target. A partition reaches its next owner only after the
   previous owner has confirmed the revocation, or was removed for being late.
3. The change is saved as an amendment of the group's document, before the response is sent.

Streams groups work in the same way, with tasks that are derived from their topology. A share group
stores its acknowledgements in a shared document, whose version fences a former partition leader.
"""
