"""The measured delays of a node: a slow disk or a throttled CPU."""

import attrs

from pycluster.cluster.view import NodeId, is_counter, is_hex_id
from pycluster.cluster.wire import LATER

DELAY_STEP_MS = 500
"""The resolution of reported disk delays. Shorter delays are reported as 0."""
SLOW_DISK_MS = 1_000
"""A node whose disk takes this long is a poor candidate for promotion."""
STALL_ERROR = "its writes are waiting for the disk"
"""The `write_error` of a node whose writes have stalled for a node timeout."""


@attrs.frozen(kw_only=True)
class Delays:
    """A node's disk latency and CPU scheduling delay.

    All values are 0 on a healthy node. They are rounded down, because every change is sent to all hosts.

    Attributes:
        write_stall_ms: How long client writes (on a replica: the replication stream) or the whole event loop
            have been waiting for the disk without interruption.
        disk_latency_ms: The duration of the node's slowest recent or running write or fsync.
        state_write_ms: The duration of the recent or running write of its host's `bus.state`.
        cpu_delay_ms: The time per second for which the node recently waited for a CPU or was suspended.
    """

    write_stall_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    disk_latency_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    state_write_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    cpu_delay_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})

    @property
    def disk_ms(self) -> int:
        """The longest of the delays that the disk causes."""
        return max(self.write_stall_ms, self.disk_latency_ms, self.state_write_ms)

    @property
    def is_disk_slow(self) -> bool:
        """Whether the disk is slow or has stalled."""
        return self.disk_ms >= SLOW_DISK_MS


NO_DELAYS = Delays()


@attrs.frozen(kw_only=True)
class DelayedNode:
    """A node of any host that has delays, as a bus reports it. `name` is its display name."""

    node_id: NodeId = attrs.field(validator=is_hex_id)
    name: str
    delays: Delays


def round_delay(delay_ms: int) -> int:
    """Round a disk delay down to a multiple of `DELAY_STEP_MS`, and to two significant digits."""
    step_ms: int = max(DELAY_STEP_MS, 10 ** max(len(str(delay_ms)) - 2, 0))
    return delay_ms - delay_ms % step_ms
