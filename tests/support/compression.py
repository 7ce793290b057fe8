"""Values that need a dictionary to compress well, and control of a node's value compression."""

import random
import string

import attrs
from differential.wire import Wire
from support.waiting import wait_until


class Records:
    """A seeded source of JSON-like text. The field names and the vocabulary depend on ``kind``."""

    def __init__(self, kind: str) -> None:
        self._rng = rng = random.Random(kind)

        def word() -> str:
            return "".join(rng.choices(string.ascii_lowercase, k=rng.randrange(8, 20)))

        self._fields = [
            [f'"{name}":"{word()}",' for _ in range(4)] for name in [word() + word() for _ in range(10)]
        ]

    def record(self) -> bytes:
        """Return a new record of about 500 bytes, which has no repetition within itself."""
        fields = "".join(map(self._rng.choice, self._fields))
        return f'{{{fields}"id":{self._rng.getrandbits(48)}}}'.encode()

    def text(self, size: int) -> bytes:
        """Return ``size`` bytes of new records."""
        text = bytearray()
        while len(text) < size:
            text += self.record()
        return bytes(text[:size])


@attrs.frozen
class Compression:
    """The value compression of a node that allows `DEBUG`. Every method waits for the background work."""

    wire: Wire

    def info(self) -> dict[str, int]:
        """Return the integer fields of `INFO`, once no training or background pass is due."""
        wait_until(lambda: not self._info()["value_compression_in_progress"], "compression to finish")
        return self._info()

    def compressed_count(self) -> int:
        """Return the number of compressed values."""
        return self.info()["value_compression_values"]

    def rotate(self) -> None:
        """Replace the dictionary, and compress all values again."""
        before = self.info()["value_compression_rotations"]
        assert self.wire.call(b"DEBUG", b"COMPRESSION-ROTATE").text == b"OK"
        assert self.info()["value_compression_rotations"] > before

    def switch_off(self) -> None:
        """Decompress all values."""
        self._configure(b"no")
        assert self.compressed_count() == 0

    def switch_on(self) -> None:
        """Compress all values."""
        self._configure(b"yes")
        self.info()

    def switch_off_and_on(self) -> None:
        """Decompress all values, and compress them again."""
        self.switch_off()
        self.switch_on()

    def _configure(self, value: bytes) -> None:
        assert self.wire.call(b"CONFIG", b"SET", b"value-compression", value).text == b"OK"

    def _info(self) -> dict[str, int]:
        lines = self.wire.call(b"INFO", b"memory", b"stats", b"persistence").text.decode().splitlines()
        fields = (line.partition(":") for line in lines)
        return {name: int(value) for name, _, value in fields if value.isdigit()}
