"""Coverage-guided fuzzing of the Produce codecs: `make fuzz`.

Both forms of the codec must agree, and the general code must agree on each request that they
accept. Nearly every mutation of a batch fails its checksum, so each input is also tried as the
batch of a valid request, with a corrected length and checksum.
"""

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["tidings"]):
    from tests.programs.fuzz.batches import DECOMPRESSED_BYTES_MAX, with_valid_header
    from tests.programs.fuzz.interpreted import instrument
    from tests.support.kafka.produce_requests import BATCHES, compare_codecs, produce_frame
    from tidings.kafka.handlers.produce_codec import VERSIONS
    from tidings.protocol.batches.compression import decompress
    from tidings.protocol.batches.record_batch import HEADER_BYTES


def try_input(data: bytes) -> None:
    """Compare the codecs on the input, both as a request and as a batch."""
    compare_codecs(data)
    if len(data) >= HEADER_BYTES:
        compare_codecs(produce_frame(9, [("a", [(0, with_valid_header(data))])]))


def main() -> None:
    """Run libFuzzer on a corpus of valid requests, or replay the given input file."""
    decompress.__defaults__ = (DECOMPRESSED_BYTES_MAX,)
    with tempfile.TemporaryDirectory() as corpus:
        options = list(sys.argv)
        if not any(Path(argument).is_file() for argument in sys.argv[1:]):
            options.append(corpus)
            batches = [data for data in BATCHES.values() if data]
            requests = [
                produce_frame(version, [("a", [(0, data)]), ("keyed", [(1, BATCHES["plain"])])])
                for version in VERSIONS
                for data in batches[:5]
            ]
            for number, data in enumerate(batches + requests):
                (Path(corpus) / f"{number}").write_bytes(data)
        instrument()
        atheris.Setup(options, try_input)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
