"""Coverage-guided fuzzing of record batches: `make fuzz`.

Nearly every mutation fails the checksum, so each input is also tried with a corrected length and
checksum. The broker must store a batch or reject it with a reason. The fast path must accept
nothing that the full check rejects. All records of a stored batch must be readable, with the same
result in Python and in compiled code. The corpus starts with batches from real clients.
"""

import struct
import sys
import tempfile
from operator import methodcaller
from pathlib import Path

import atheris

from tests import ROOT

with atheris.instrument_imports(include=["tidings.protocol", "tidings.topics"]):
    from tests.programs.fuzz.interpreted import instrument
    from tests.support.forms import agreed
    from tests.support.kafka.produce_requests import usual_append
    from tidings.crc import crc32c
    from tidings.protocol.batches import walk
    from tidings.protocol.batches.compression import decompress
    from tidings.protocol.batches.record_batch import HEADER_BYTES, Compression, Refusal
    from tidings.protocol.batches.record_times import record_times
    from tidings.protocol.batches.records import decode_batch
    from tidings.protocol.batches.walk import NO_LIMITS
    from tidings.topics.append_rules import Accepted, AppendRules, accept

BATCHES = ROOT / "tests/protocol/batches/captured"

NOW_MS = 1_700_000_000_000
PRODUCE_VERSION = 9
INPUT_BYTES_MAX = 64 * 1024

RULES = (
    AppendRules(),
    AppendRules(log_append_time=True),
    AppendRules(needs_keys=True),
    AppendRules(before_max_ms=1000),
    AppendRules(max_message_bytes=200),
    AppendRules(compression=Compression.NONE),
    AppendRules(compression=Compression.ZSTD),
)

DECOMPRESSED_BYTES_MAX = 256 * 1024
"""Lower than the broker's limit, so that little time goes to allocating for invalid frames."""


def try_batch(data: bytes) -> None:
    """Check a batch both unchanged and with a corrected header."""
    check_batch(data)
    if len(data) >= HEADER_BYTES:
        check_batch(with_valid_header(data))


def with_valid_header(data: bytes) -> bytes:
    """Return a batch with a correct base offset, length, magic and checksum."""
    covered = data[21:]
    head = struct.pack(">qi4sbI", 0, len(data) - 12, data[12:16], 2, crc32c(covered))
    return head + covered


def check_batch(data: bytes) -> None:
    """Assert that a batch is either rejected, or accepted and readable."""
    for rules in RULES:
        outcome = accept(data, rules, produce_version=PRODUCE_VERSION, now_ms=NOW_MS)
        assert isinstance(outcome, Accepted) or (isinstance(outcome, Refusal) and outcome.text)
        if isinstance(outcome, Accepted):
            read(outcome.data, outcome.header.record_count)
        plain = usual_append(data, rules, NOW_MS)
        if plain is not None:
            assert isinstance(outcome, Accepted), f"only the fast path accepted {plain}: {outcome}"
            assert outcome.data == plain.payload.data
    for limits in (NO_LIMITS, (0, NOW_MS, True)):
        agreed(walk, methodcaller("walk_records", data, 0, len(data), 0, limits))


def read(data: bytes, record_count: int) -> None:
    """Read an accepted batch as a consumer would."""
    for records in (record_times(data), decode_batch(data)):
        assert [record.offset_delta for record in records] == list(range(record_count))


def main() -> None:
    """Run libFuzzer on a corpus of real batches, or replay the given input file."""
    decompress.__defaults__ = (DECOMPRESSED_BYTES_MAX,)
    options = [*sys.argv, f"-max_len={INPUT_BYTES_MAX}"]
    if not any(Path(argument).is_file() for argument in sys.argv[1:]):
        options.append(str(BATCHES))
    with tempfile.TemporaryDirectory() as corpus:
        # libFuzzer writes new inputs to the first folder.
        options.insert(1, corpus)
        instrument()
        atheris.Setup(options, try_batch)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
