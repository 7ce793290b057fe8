"""How a port's timeout derives from the node timeout."""

import pytest

from pycluster.node.proxy.ports import effective_timeout_ms
from pycluster.node.proxy.spec import ProxyConfig, ProxyPort


@pytest.mark.parametrize(
    ("node_timeout", "expected_ms"), [("500", 5_000), ("15000", 18_000), ("99000", 60_000)]
)
def test_only_the_default_timeout_grows_with_the_node_timeout(node_timeout: str, expected_ms: int) -> None:
    config = ProxyConfig(settings={0: {"cluster-node-timeout": node_timeout}})
    assert effective_timeout_ms(ProxyPort(port=6380), config) == expected_ms
    assert effective_timeout_ms(ProxyPort(port=6380, timeout_ms=2_000), config) == 2_000
