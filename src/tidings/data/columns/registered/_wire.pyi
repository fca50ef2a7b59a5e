from collections.abc import Buffer, Sequence

def split(
    plan: Sequence[tuple[int, int, int, int, int, int, bool, list[int]]],
    is_avro: bool,
    data: Buffer,
    offsets: Buffer,
    start: int,
    /,
) -> list[tuple[int, bytes, bytes, bytes]]: ...
