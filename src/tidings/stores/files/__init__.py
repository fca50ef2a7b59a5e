"""The blob store in a folder of files.

`store` takes a put and runs it on a thread. Numbered record blobs go into `packs`, all others into
files of their own, `blob_files`.

- `layout` is the stored form of a blob, with its checksums.
- `reader` and `writer` do the I/O for both kinds of files.
- `system_calls` hides the differences between operating systems.
"""

from tidings.stores.files.store import FileBlobStore

__all__ = ["FileBlobStore"]
