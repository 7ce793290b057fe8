"""Generated command sequences produce the same replies and data on pycluster and Valkey, in RESP2 and
RESP3.
"""

import pytest
from differential.examples import example_settings
from differential.pair import Pair
from differential.sequences import GROUPS, sequences
from hypothesis import given
from hypothesis import strategies as st
from support.shrinking import ShrinkingLimit


@pytest.mark.parametrize("group", GROUPS)
def test_generated_sequences_match_valkey(pair: Pair, supported: frozenset[str], group: str) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(60)
    @given(commands=sequences(group, supported), resp=st.sampled_from([2, 3]))
    def check(commands: list[tuple[bytes, ...]], resp: int) -> None:
        shrinking.run((tuple(commands), resp), lambda: pair.check(commands, resp=resp))

    check()
