"""The parts of Kafka's protocol that brokers and clients share.

- `wire` decodes requests and encodes responses.
- `batches` reads and writes record batches.
- `login` implements the SASL password mechanisms.
- `security` has principals, ACLs, certificates and TLS settings.
- `erasure` has the requests of `tidings erase`.
- `share_status` has the request for the state of a share group's jobs.
- `schema_library` imports kio, the library that has Kafka's schemas.
"""

from tidings.protocol.schema_library import import_without_hypothesis

import_without_hypothesis()
