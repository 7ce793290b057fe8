"""Pins each node to a CPU core that no other node on this machine uses, or leaves it unpinned."""

import contextlib
import os
import socket
from collections.abc import Sequence
from pathlib import Path

import attrs

from pycluster.runtime import clock

PROC_DIR = Path("/proc")
CPU_DIR = Path("/sys/devices/system/cpu")
INITIAL_PID_NAMESPACE = Path("pid:[4026531836]")
"""The initial PID namespace, whose inode number is fixed in Linux."""


def candidate_cores(node_count: int, cores: Sequence[int]) -> tuple[int, ...]:
    """Return the cores from which each node claims one. Empty leaves the scheduling to the kernel.

    With fewer cores than nodes, pinned nodes that share a core would wait for each other while another core
    is idle.

    Args:
        node_count: The number of nodes on this host.
        cores: The cores that the cluster's processes may use.
    """
    return tuple(cores) if 2 <= len(cores) >= node_count else ()


def core_claims_are_shared() -> bool:
    """True if a core claim made here is visible to all nodes on this machine.

    Claims are scoped to a network namespace, so nodes in two containers could claim the same core while
    another is idle.
    """
    try:
        if PROC_DIR.joinpath("self/ns/pid").readlink() != INITIAL_PID_NAMESPACE:
            return False
        # Only root may inspect PID 1. Outside a container, the network namespace is shared anyway.
        first, own = (PROC_DIR.joinpath(process, "ns/net") for process in ("1", "self"))
        return first.readlink() == own.readlink()
    except PermissionError:
        return True
    except OSError:
        return False


@attrs.frozen
class CoreClaim:
    """An exclusive claim on a CPU core among this machine's nodes, held until it is closed."""

    core: int
    _socket: socket.socket

    def close(self) -> None:
        """Release the core."""
        self._socket.close()


def claim_core(cores: Sequence[int]) -> CoreClaim | None:
    """Claim a core from `cores` that no node of any cluster has claimed. Return None if all are taken.

    The claim is an abstract Unix socket name. The kernel grants it to one process and releases it when that
    process exits for any reason. Distinct physical cores are claimed before their SMT siblings.
    """
    # Use random order, because containers cannot see each other's claims.
    shuffled = clock.new_rng().sample(cores, k=len(cores))
    for core in sorted(shuffled, key=_sibling_ranks(cores).__getitem__):
        name = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            name.bind(f"\0pycluster-core-{core}")
        except OSError:
            name.close()
        else:
            return CoreClaim(core, name)
    return None


def _sibling_ranks(cores: Sequence[int]) -> dict[int, int]:
    """Map each of `cores` to the number of lower `cores` that share its physical core."""
    ranks: dict[int, int] = {}
    counts: dict[str, int] = {}
    for core in sorted(cores):
        try:
            siblings = (CPU_DIR / f"cpu{core}/topology/thread_siblings_list").read_text()
        except OSError:
            # Some sandboxes hide the topology.
            siblings = str(core)
        ranks[core] = counts.get(siblings, 0)
        counts[siblings] = ranks[core] + 1
    return ranks


def pin_to_core(cores: Sequence[int]) -> CoreClaim | None:
    """Pin this process to an unclaimed core, if there is one."""
    claim = claim_core(cores)
    if claim is not None:
        # A changed container limit may have removed the core; the node then runs unpinned.
        with contextlib.suppress(OSError):
            os.sched_setaffinity(0, {claim.core})
    return claim
