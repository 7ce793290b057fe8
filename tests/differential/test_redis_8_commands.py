"""Generated Redis 8 string commands produce the same replies and data on pycluster and Redis 8.8."""

from collections.abc import Sequence

import pytest
from differential.commands_redis_8 import COMMANDS
from differential.compare import Rules, by_type, load_rules
from differential.examples import example_settings
from differential.pair import Pair
from differential.server import Server
from differential.values import is_timing_independent
from differential.wire import Argv
from hypothesis import given
from hypothesis import strategies as st
from support.shrinking import ShrinkingLimit

SEQUENCE_COMMANDS_MAX = 25


@pytest.fixture(scope="module")
def newer_pair(subject: Server, redis_88: Server) -> Pair:
    """pycluster paired with Redis 8.8, whose embstr length limit differs from Valkey's."""
    rules = Rules({**load_rules().by_command, b"OBJECT ENCODING": by_type})
    return Pair(subject, redis_88, rules)


def test_generated_commands_match_redis_8(newer_pair: Pair) -> None:
    shrinking = ShrinkingLimit()
    deterministic = st.one_of(list(COMMANDS.values())).filter(is_timing_independent)

    @example_settings(80)
    @given(commands=st.lists(deterministic, max_size=SEQUENCE_COMMANDS_MAX), resp=st.sampled_from([2, 3]))
    def check(commands: Sequence[Argv], resp: int) -> None:
        shrinking.run((tuple(commands), resp), lambda: newer_pair.check(commands, resp=resp))

    check()
