"""In-memory state that a `Broker` owns and its handlers share.

- `fetch_sessions` tracks the partitions of incremental Fetch requests.
- `fast_paths` decides which fast paths the requests for a topic may take.
- `encoded_topics` caches the encoded topics of Metadata responses.
- `assignments` holds the partition assignments that an operator chose.
- `zones` finds the brokers in a client's zone.
- `early_joiners` recognizes clients that need an initial rebalance delay.
- `large_responses` bounds the memory of responses that are being built.
- `deadlines` times out requests.
- `refusals` limits how often rejected requests are logged.
- `produce_errors` counts and logs refused record batches.
- `loop_holds` measures how long requests block the event loop.
"""
