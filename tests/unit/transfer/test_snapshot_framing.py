"""The framing of a full sync's snapshot, split into arbitrary chunks."""

from hypothesis import given
from hypothesis import strategies as st

from pycluster.transfer.snapshot_framing import SnapshotFraming

MARK = b"aab" * 13 + b"c"


@given(
    pieces=st.lists(st.sampled_from([b"a", b"\r\n", MARK[:5], MARK[:39]]), max_size=8),
    chunk_bytes=st.integers(1, 200),
    is_marked=st.booleans(),
)
def test_snapshot_is_separated_from_what_follows(
    pieces: list[bytes], chunk_bytes: int, is_marked: bool
) -> None:
    snapshot = b"".join(pieces)
    framed = (
        b"$EOF:%b\r\n%b%b" % (MARK, snapshot, MARK) if is_marked else b"$%d\r\n%b" % (len(snapshot), snapshot)
    )
    data, framing, received, rest = b"\n\n" + framed + b"commands", SnapshotFraming(), b"", b""
    while not framing.is_done:
        assert data
        chunk, rest = framing.feed(data[:chunk_bytes])
        received, data = received + chunk, data[chunk_bytes:]
    assert (received, rest + data) == (snapshot, b"commands")
