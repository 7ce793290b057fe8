"""Opens trio listeners on the ``--bind`` addresses."""

import trio

from pycluster.runtime.bind import ADDRESS_UNAVAILABLE_ERRNOS, resolve_bind


async def listen_at(bind: str, port: int) -> list[trio.SocketListener]:
    """Listen on all addresses in `bind`, skipping optional addresses that are unavailable. Raises OSError."""
    listeners: list[trio.SocketListener] = []
    missing: OSError | None = None
    for address, is_optional in resolve_bind(bind).items():
        try:
            listeners += await trio.open_tcp_listeners(port, host=address)
        except OSError as exc:
            if not is_optional or exc.errno not in ADDRESS_UNAVAILABLE_ERRNOS:
                raise
            missing = exc
    if not listeners and missing is not None:
        raise missing
    return listeners
