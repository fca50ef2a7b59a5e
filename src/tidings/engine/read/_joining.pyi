import msgspec

VERSION: int

def join_section(stored: bytes | msgspec.Raw, size_bytes_max: int, /) -> bytes | None: ...
