"""Finds the bugs of applications by trouble that real Kafka clusters cause.

**Trouble.** A `plan` is a seed, perhaps with a choice of its events. `moments` finds the requests
by which an application makes progress, `drawing` draws from the seed what happens to which of them,
and `kinds` has the kinds of trouble. `maker` stands between a broker's connections and its handlers
and carries them out; each gets a `scene`, on which it can end connections or answer with an error
(`error_answers`). `nodes` makes one broker look like three, `fetches` shortens the waiting of
clients that read, `frames` changes their requests for that, `expiry` ends the sessions of an
application that has gone, and `consequences` notices records that come or go twice.

**Runs.** `search` runs a test with many plans and makes a failing run smaller, and `telling` says
what it needs. `started` has the brokers of the test that runs. `pytest_plugin` runs tests, and
`commands` runs commands. `serving` is for a broker that runs all day.

**What happened**: `history` has what clients did, as the broker saw it. `promises` judges by it
what an application promised, and `report` shows it as a page.
"""
