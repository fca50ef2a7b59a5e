"""The embedded log: Tidings as a library, without a server.

`opening` implements `tidings.open`, which returns the class in `log`. `batches` encodes appended
records as Kafka record batches. `reader` reads records one by one, `tables` reads them into an
Arrow table, and `topic_source` provides them to SQL queries. `transaction` buffers changes that are
written atomically. `records` has the record types, and `arguments` validates arguments. `lifetime`
handles calls that are in progress when the log closes.
"""

from tidings.embedded.log import EmbeddedLog
from tidings.embedded.opening import open_log
from tidings.embedded.reader import Reading
from tidings.embedded.records import NewRecord, Record, TopicInfo

__all__ = ["EmbeddedLog", "NewRecord", "Reading", "Record", "TopicInfo", "open_log"]
