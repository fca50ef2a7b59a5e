"""Kafka's wire protocol: decodes requests and encodes responses.

- `framing` splits a connection's stream into frames, one per request.
- `schema` reads the layout of every message from kio's classes.
- `derived_versions` defines the versions that kio lacks.
- `codec` decodes a request and encodes a response, with their headers.
- `error_responses` builds the response that rejects a whole request, for any API.
- `decoding` and `encoding` read and write the fields of a layout. `paced_encoding` writes large
  responses in steps.
- `produce_response`, `fetch_request` and `fetch_response` are fast paths for Produce and Fetch that
  create no object per field.
"""
