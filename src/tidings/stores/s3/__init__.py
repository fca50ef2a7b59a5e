"""The blob store on S3 and compatible stores, Google Cloud Storage, or Azure (`s3` extra).

`store` sends the requests, `downloads` paces the reads, and `failures` translates their errors.
`address` turns a URL into a client, and `options` looks up its options. `credential_chain` chooses
the source of AWS credentials, which may be one of `profiles` or `container_credentials`.
"""

from tidings.stores.s3.store import KEY_CHARACTERS_MAX, PART_BYTES, S3BlobStore, encoded, open_s3

__all__ = ["KEY_CHARACTERS_MAX", "PART_BYTES", "S3BlobStore", "encoded", "open_s3"]
