"""The JSON commands agree with Apache Kvrocks, an independent implementation.

The conda-forge package is too large for every run. To run this test, put `kvrocks` on the `PATH`. The test
uses only what Kvrocks implements as Redis documents it: it sorts members and matches, has no legacy replies,
and treats bounds and nested matches differently. JSON.ARRINDEX is omitted, because Kvrocks 2.14 crashes
if the array is empty.
"""

import json
import random
import shutil
from collections.abc import Iterator
from typing import Any

import pytest
from differential.json_model import random_value
from differential.server import Server, start_program
from differential.wire import Frame

PATHS = ("$.a", "$.b", "$.a.b", "$.a[0]", "$.b[-1]", "$.*", "$.a[*]", "$.b[1:3]", "$.*.c", "$['c'][1]")
COMMANDS = (
    *("GET", "ARRLEN", "OBJLEN", "STRLEN", "TYPE", "TOGGLE", "DEL", "ARRPOP", "NUMINCRBY 3"),
    *('STRAPPEND "é"', "ARRAPPEND 1 [2]", "ARRINSERT 0 null", "ARRTRIM 0 1"),
)
REVERSED_BY_KVROCKS = (b"ARRAPPEND", b"ARRINSERT", b"ARRPOP", b"ARRTRIM", b"NUMINCRBY")
"""The commands for which Kvrocks reports the last match first."""


@pytest.fixture(scope="module")
def kvrocks(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    if (program := shutil.which("kvrocks")) is None:
        pytest.skip("kvrocks is not on the PATH; conda-forge has a package")
    folder = tmp_path_factory.mktemp("kvrocks")
    with start_program("Kvrocks", folder, [program, "--bind", "127.0.0.1", "--dir", str(folder)]) as server:
        yield server


def _decode(frame: Frame) -> Any:
    if frame.is_null or frame.kind == b"*":
        return [_decode(item) for item in frame]
    try:
        return json.loads(frame.text)
    except ValueError:
        return frame.text


def test_replies_and_documents_match_kvrocks(subject: Server, kvrocks: Server) -> None:
    rng = random.Random(0)
    with subject.connect() as ours, kvrocks.connect() as theirs:
        for _ in range(1_000):
            document = json.dumps({name: random_value(rng) for name in "abc"}, sort_keys=True).encode()
            name, *args = rng.choice(COMMANDS).encode().split()
            command = (b"JSON." + name, b"doc", rng.choice(PATHS).encode(), *args)
            requests = [
                (b"JSON.SET", b"doc", b"$", document),
                command,
                (b"JSON.GET", b"doc"),
                (b"DEL", b"doc"),
            ]
            actual, expected = (
                [_decode(reply) for reply in wire.exchange(requests)] for wire in (ours, theirs)
            )
            if name in REVERSED_BY_KVROCKS:
                expected[1].reverse()
            # Redis deletes a key whose root has lost its last member, whereas Kvrocks keeps it.
            if name == b"DEL" and expected[2] == {}:
                expected[2:] = [[], 0]
            assert actual == expected, (command, document)
