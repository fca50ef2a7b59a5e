"""An in-memory `FileIO`, through which PyIceberg reads and writes table files."""

from collections.abc import Callable
from io import BytesIO
from typing import NamedTuple

from pyiceberg.io import FileIO, InputFile, InputStream, OutputFile, OutputStream

from tidings.services.iceberg.addresses import Addresses, name_in
from tidings.services.iceberg.format import Names


class Store(NamedTuple):
    """Provides access to the files of all tables."""

    addresses: Addresses
    read: Callable[[str], bytes]
    """Returns a file's contents by name."""

    def open(self, location: str, names: Names) -> TableIO:
        """Return a `TableIO` for the table at `location`. New files are named from `names`."""
        return TableIO(self.addresses.at(location), self.read, names)


class TableIO(FileIO):
    """Reads existing files through a callback, and collects new files in memory."""

    def __init__(self, addresses: Addresses, read: Callable[[str], bytes], names: Names) -> None:
        """New files get consecutive names from `names`."""
        super().__init__({})
        self._addresses = addresses
        self._read = read
        self._names = names
        self.written: dict[str, bytes] = {}
        """The new files, by name."""

    def read(self, name: str) -> bytes:
        """Return a file's contents."""
        return self.written[name] if name in self.written else self._read(name)

    def write(self, data: bytes) -> str:
        """Add a new file, and return its name."""
        name = self._next_name()
        self.written[name] = data
        return name

    def _next_name(self) -> str:
        return f"{self._names.origin}{self._names.first + len(self.written)}"

    def next_output(self) -> OutputFile:
        """Return an output file with the next unused name."""
        name = self._next_name()
        self.written[name] = b""
        return _Output(self, name, self._addresses.address(name))

    def new_input(self, location: str) -> InputFile:
        """See `FileIO`."""
        return _Input(self, name_in(location), location)

    def new_output(self, location: str) -> OutputFile:
        """See `FileIO`."""
        return _Output(self, name_in(location), location)

    def delete(self, location: str | InputFile | OutputFile) -> None:
        """See `FileIO`; nothing is ever deleted here."""
        raise AssertionError(f"unexpected attempt to delete {location}")


class _Input(InputFile):
    def __init__(self, io: TableIO, name: str, location: str) -> None:
        super().__init__(location)
        self._io = io
        self._name = name

    def __len__(self) -> int:
        return len(self._io.read(self._name))

    def exists(self) -> bool:
        return True

    def open(self, seekable: bool = True) -> InputStream:  # noqa: ARG002, FBT001, FBT002 -- PyIceberg's
        return BytesIO(self._io.read(self._name))


class _Output(OutputFile):
    def __init__(self, io: TableIO, name: str, location: str) -> None:
        super().__init__(location)
        self._io = io
        self._name = name

    def __len__(self) -> int:
        return len(self._io.written[self._name])

    def exists(self) -> bool:
        return False

    def to_input_file(self) -> InputFile:
        return _Input(self._io, self._name, self.location)

    def create(self, overwrite: bool = False) -> OutputStream:  # noqa: ARG002, FBT001, FBT002 -- PyIceberg's
        return _Kept(self._io.written, self._name)


class _Kept(BytesIO):
    """A stream that keeps its bytes when it is closed."""

    def __init__(self, files: dict[str, bytes], name: str) -> None:
        super().__init__()
        self._files = files
        self._name = name

    def close(self) -> None:
        if not self.closed:
            self._files[self._name] = self.getvalue()
        super().close()
