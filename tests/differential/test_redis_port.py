"""The differential tests that depend on the state of a connection, and a few generated sequences, at a Redis
port. See `REDIS_PORT_VARIABLE` for running all differential tests there.
"""

from collections.abc import Iterator

import pytest
from differential import test_blocking, test_connection, test_pubsub, test_tracking, test_transactions
from differential.compare import load_rules
from differential.examples import example_settings
from differential.pair import Pair
from differential.redis_port import running_redis_port
from differential.sequences import sequences
from differential.server import Server
from hypothesis import given
from hypothesis import strategies as st
from support.shrinking import ShrinkingLimit

test_blocking_commands_match_valkey = test_blocking.test_blocking_commands_match_valkey
test_monitor_output_matches_valkey = test_connection.test_monitor_output_matches_valkey
test_pubsub_conversation_matches_valkey = test_pubsub.test_pubsub_conversation_matches_valkey
test_resp3_clients_receive_invalidation_pushes = test_tracking.test_resp3_clients_receive_invalidation_pushes
test_transactions_match_valkey = test_transactions.test_transactions_match_valkey


@pytest.fixture(scope="module")
def pair(oracle: Server) -> Iterator[Pair]:
    # Earlier files have shared the oracle, and `Pair.reset` keeps functions and scripts.
    with oracle.connect() as wire:
        wire.exchange([(b"FUNCTION", b"FLUSH"), (b"SCRIPT", b"FLUSH")])
    with running_redis_port() as port:
        yield Pair(port, oracle, load_rules())


@pytest.mark.gate_cases("string", "transaction", "scripting")
@pytest.mark.parametrize("group", ["string", "list", "generic", "stream", "transaction", "scripting"])
def test_generated_sequences_match_valkey(pair: Pair, supported: frozenset[str], group: str) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(15)
    @given(commands=sequences(group, supported), resp=st.sampled_from([2, 3]))
    def check(commands: list[tuple[bytes, ...]], resp: int) -> None:
        shrinking.run((tuple(commands), resp), lambda: pair.check(commands, resp=resp))

    check()
