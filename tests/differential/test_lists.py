"""The list encoding (listpack or quicklist) matches Valkey after every change, for each kind of node size
limit.
"""

import pytest
from differential.commands_list import COMMANDS
from differential.examples import example_settings
from differential.pair import Pair
from differential.wire import Argv
from hypothesis import given
from hypothesis import strategies as st

CHANGES = ["LPUSH", "RPUSH", "LPOP", "RPOP", "LSET", "LTRIM", "LREM", "LINSERT", "LMOVE", "RPUSH", "LPUSH"]
# Use only two keys, so that each list goes through many changes.
changes = st.one_of([COMMANDS[name] for name in CHANGES]).map(
    lambda argv: (argv[0], b"a" if argv[1] != b"b" else b"b", *argv[2:])
)


@pytest.mark.extended
@pytest.mark.parametrize("size", [b"-2", b"-1", b"-5", b"0", b"1", b"4", b"100"])
def test_list_encoding_matches_valkey_after_every_change(pair: Pair, size: bytes) -> None:
    @example_settings(100)
    @given(commands=st.lists(changes, min_size=1, max_size=40))
    def check(commands: list[Argv]) -> None:
        sequence: list[Argv] = [(b"CONFIG", b"SET", b"list-max-listpack-size", size)]
        for argv in commands:
            sequence += [argv, (b"OBJECT", b"ENCODING", argv[1]), (b"LLEN", argv[1])]
        pair.check([*sequence, (b"CONFIG", b"SET", b"list-max-listpack-size", b"-2")])

    check()
