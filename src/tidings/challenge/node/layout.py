"""Names of all keys in lin-kv and seq-kv.

    lin-kv   co_<key>         highest committed offset of the key
             next_<key>       the offset that the next record of the key gets
    seq-kv   <key>            (naive) the key's whole log
             ol_<key>         (offset-list) the key's list of offsets
             <key>_<offset>   one record, set once
             nonce_<node>     a value that changes on every write

A client may choose any key, even one that looks like a name above. To prevent collisions, such a
key is prefixed with `~`.
"""

RESERVED_PREFIXES = ("~", "ol", "nonce")
"""The prefixes of seq-kv names that are not derived directly from a client's key."""


def _escaped(key: str) -> str:
    return f"~{key}" if key.startswith(RESERVED_PREFIXES) else key


def committed_name(key: str) -> str:
    """Return the lin-kv key for the committed offset of `key`."""
    return f"co_{key}"


def next_offset_name(key: str) -> str:
    """Return the lin-kv key for the next offset of `key`."""
    return f"next_{key}"


def log_name(key: str) -> str:
    """Return the seq-kv key for the whole log of `key`."""
    return _escaped(key)


def offset_list_name(key: str) -> str:
    """Return the seq-kv key for the offset list of `key`."""
    return f"ol_{key}"


def record_name(key: str, offset: int) -> str:
    """Return the seq-kv key for one record."""
    return f"{_escaped(key)}_{offset}"


def nonce_name(node_id: str) -> str:
    """Return the seq-kv key that a node writes to refresh its view."""
    return f"nonce_{node_id}"
