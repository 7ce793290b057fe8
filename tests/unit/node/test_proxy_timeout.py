"""How a port's timeout derives from the node timeout."""

import pytest

from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT, effective_timeout_ms


@pytest.mark.parametrize(
    ("node_timeout", "expected_ms"), [("500", 5_000), ("15000", 18_000), ("99000", 60_000)]
)
def test_only_the_default_timeout_grows_with_the_node_timeout(node_timeout: str, expected_ms: int) -> None:
    settings = {"cluster-node-timeout": node_timeout}
    assert effective_timeout_ms(TIMEOUT_MS_DEFAULT, settings) == expected_ms
    assert effective_timeout_ms(2_000, settings) == 2_000
