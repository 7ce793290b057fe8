"""Checks that a restore target accepts writes, without changing its data."""

from itertools import count

from pycluster.client import Cluster, DeadlineExceededError, ResponseError
from pycluster.cluster.slots import from_bitset, key_slot
from pycluster.runtime import clock
from pycluster.supervisor.diagnostics.slot_ranges import format_slots
from pycluster.transfer.backup.target_state import TargetState
from pycluster.transfer.errors import TargetError

_REFUSAL_CODES = ("CLUSTERDOWN", "MISCONF", "NOACK", "NOREPLICAS", "READONLY")
"""The errors that apply to every write. Others, such as NOPERM, may concern only the probe."""


def check_writable(client: Cluster[bytes], state: TargetState, slots: int) -> None:
    """Raise `TargetError` or `ClusterError` unless every slot of this bitmap has a writable primary."""
    owned = [each.slots & slots for each in state.datasets.values()]
    if unassigned := slots & ~sum(owned):
        raise TargetError(
            f"the target has no shard for {format_slots(from_bitset(unassigned))}: if hosts were lost, run "
            "`pycluster recover` first"
        )
    prefix = f"restore-probe:{clock.new_node_id()}:".encode()
    for shard_slots in filter(None, owned):
        keys = (b"%s%d" % (prefix, number) for number in count())
        try:
            # No such key exists, but the primary checks the command like any write.
            client.execute("DEL", next(key for key in keys if shard_slots >> key_slot(key) & 1))
        except ResponseError as exc:
            if exc.code in _REFUSAL_CODES:
                raise TargetError(f"the target does not accept writes ({exc})") from exc
        except DeadlineExceededError as exc:
            # The client retries after NOACK until its timeout, so the last attempt may get no reply.
            raise TargetError(
                f"the target does not accept writes ({exc}): check that its replicas acknowledge writes"
            ) from exc
