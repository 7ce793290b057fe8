"""Opens trio listeners on the ``--bind`` addresses."""

import trio

from pycluster.runtime.bind import MISSING, resolve_bind


async def listen_at(bind: str, port: int) -> list[trio.SocketListener]:
    """Listen on all addresses in `bind`, skipping optional addresses that are unavailable. Raises OSError."""
    listeners: list[trio.SocketListener] = []
    missing: OSError | None = None
    for address, may_be_missing in resolve_bind(bind).items():
        try:
            listeners += await trio.open_tcp_listeners(port, host=address)
        except OSError as exc:
            if not may_be_missing or exc.errno not in MISSING:
                raise
            missing = exc
    if not listeners and missing is not None:
        raise missing
    return listeners
