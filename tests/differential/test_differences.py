"""Both servers reply as documented in the table of differences in docs/reference/compatibility.md."""

import pytest
from differential.compare import Difference, load_differences
from differential.pair import Pair
from differential.server import Server


def _reply_text(server: Server, line: str) -> str:
    with server.connect() as wire:
        frame = wire.call(*line.encode().split())
    if frame.is_null:
        return "null"
    return frame.text.decode() if frame.kind in b"$=" else frame.raw.decode().strip().replace("\r\n", " ")


@pytest.mark.parametrize("difference", load_differences(), ids=lambda difference: difference.command)
def test_documented_difference_matches_actual_replies(pair: Pair, difference: Difference) -> None:
    pair.reset()
    replies = tuple(_reply_text(server, difference.command) for server in (pair.oracle, pair.subject))
    assert replies == (difference.oracle_reply, difference.subject_reply)
