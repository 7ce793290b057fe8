"""Events passed to the ``on_event`` callback: redirects, retries, reconnections and stale hits."""

import attrs

from pycluster.client.address import Address


@attrs.frozen
class Redirected:
    """A command was redirected to another node.

    Attributes:
        slot: The hash slot.
        source: The node that sent the redirect.
        target: The node that the command is sent to next.
        asking: True for ASK, which redirects only this command during a slot migration. False for MOVED,
            which redirects the entire slot.
    """

    slot: int
    source: Address
    target: Address
    asking: bool


@attrs.frozen
class Retried:
    """A command will be retried after a delay.

    Attributes:
        address: The node of the failed attempt, or None if no node was available.
        error: The error of that attempt.
        delay_ms: The delay before the retry.
    """

    address: Address | None
    error: Exception
    delay_ms: int


@attrs.frozen
class Reconnected:
    """The client reconnected to a node after losing a connection to it."""

    address: Address


@attrs.frozen
class StaleHit:
    """A cache with ``verify_hits`` found a value that differs from its loader's result.

    Attributes:
        function: The qualified name of the cached function or loader.
        key: The value's key, including the cache's prefix.
    """

    function: str
    key: str


type Event = Redirected | Retried | Reconnected | StaleHit
