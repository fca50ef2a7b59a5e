"""The log inside a program, without a server.

`opening` has `tidings.open`, which returns the `EmbeddedLog` of `log`. For an append, `batches`
turns records into Kafka's record batches. `reading` returns records one by one, `tables` as a
table, and `topic_source` to queries.
`transaction` gathers changes that happen together. `records`
has the types of records, and `arguments` checks the arguments of a program. `lifetime` handles
calls that are in progress when the log closes.
"""

from tidings.embedded.log import EmbeddedLog
from tidings.embedded.opening import open_log
from tidings.embedded.reading import Reading
from tidings.embedded.records import NewRecord, Record, TopicInfo

__all__ = ["EmbeddedLog", "NewRecord", "Reading", "Record", "TopicInfo", "open_log"]
