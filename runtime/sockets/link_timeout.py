"""Derives the timeout of a link between hosts. Unlike `tcp_links`, this module does not load trio."""

TIMEOUT_MARGIN_S = 3.0
TIMEOUT_S_MAX = 60.0


def link_timeout_s(node_timeout_ms: int) -> float:
    """Return the link timeout for this `cluster-node-timeout`."""
    return min(node_timeout_ms / 1_000 + TIMEOUT_MARGIN_S, TIMEOUT_S_MAX)
