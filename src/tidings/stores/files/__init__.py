"""The file-based blob store.

`store` runs each call on a thread. Numbered record blobs are appended to `packs`; every other blob
gets its own file in `blob_files`.

- `layout` defines the on-disk format of a blob, including its checksums.
- `reader` and `writer` do the I/O for both kinds of files. `ranges` reads many ranges at once.
- `pack_cleaner` removes the remains of deleted blobs from packs.
- `ignored_files` names the files that git and file managers leave.
- `system_calls` hides the differences between operating systems.
"""

from tidings.stores.files.store import FileBlobStore

__all__ = ["FileBlobStore"]
