"""The privileges of the test process."""

from pathlib import Path

CAP_SYS_ADMIN, CAP_SYS_RESOURCE, CAP_SYS_TIME = 21, 24, 25


def can_raise_hard_limits() -> bool:
    """Return whether this process and its children may raise their hard resource limits."""
    return _has_capability(CAP_SYS_RESOURCE)


def can_simulate_reboots() -> bool:
    """Return whether this process may create namespaces with their own process IDs and boot clock."""
    return _has_capability(CAP_SYS_ADMIN) and _has_capability(CAP_SYS_TIME)


def _has_capability(number: int) -> bool:
    capabilities = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
    return bool(int(capabilities, 16) >> number & 1)
