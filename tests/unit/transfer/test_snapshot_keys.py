"""Large values of a snapshot are spooled, and have the same payload as values in memory."""

from pathlib import Path

import pytest

from pycluster.node._engine import RdbSplitter
from pycluster.transfer import snapshot_keys
from pycluster.transfer.errors import TransferError
from pycluster.transfer.payloads import lower_rdb_version
from pycluster.transfer.snapshot_keys import KeyReader, Record, SpooledPayload

VALUE = b"\x3c" + bytes(range(60))
SNAPSHOT = b"REDIS0011\x00\x01a%b\x01\x01b\x03%b\x00\x01c\x01x\xff%b" % (VALUE, VALUE * 3, bytes(8))
"""A string of 60 bytes, a list of three such strings, and a short string."""


@pytest.fixture(autouse=True)
def _small_threshold(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_keys, "MEMORY_BYTES_MAX", 20)


def read(reader: KeyReader, chunk_bytes: int) -> list[Record]:
    chunks = (SNAPSHOT[at : at + chunk_bytes] for at in range(0, len(SNAPSHOT), chunk_bytes))
    return [record for chunk in chunks for record in reader.feed(chunk)]


@pytest.mark.parametrize("chunk_bytes", [1, 7, 33, 100])
def test_spooled_payloads_equal_the_payloads_in_memory(chunk_bytes: int) -> None:
    records = read(KeyReader(lambda _key: True), chunk_bytes)
    assert isinstance(records[1][3], SpooledPayload)
    expected = [(key, lower_rdb_version(payload)) for _, key, _, payload in RdbSplitter().feed(SNAPSHOT)]
    assert [(key, lower_rdb_version(payload[:])) for _, key, _, payload in records] == expected


def test_only_a_needed_value_requires_the_spool_directory(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path / "missing"))
    sizes = [len(record[3]) for record in read(KeyReader(lambda key: key == b"c"), 7)]
    assert sizes == [len(record[3]) for record in RdbSplitter().feed(SNAPSHOT)]
    with pytest.raises(TransferError, match=r"large key b'b' .* set TMPDIR"):
        read(KeyReader(lambda key: key == b"b"), 7)
