"""Kafka's protocol without a server: what a broker and a client both need.

- `wire` has the messages: from bytes to requests, and from responses to bytes.
- `batches` has the records in them.
- `login` has the messages of a login by password.
- `security` has principals, ACLs, certificates and TLS settings.
- `schema_library` imports kio, the library that has Kafka's schemas.
"""

from tidings.protocol.schema_library import import_without_hypothesis

import_without_hypothesis()
