"""The privileges of the test process."""

from pathlib import Path

CAP_SYS_RESOURCE = 24


def can_raise_hard_limits() -> bool:
    """Return whether this process and its children may raise their hard resource limits."""
    capabilities = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
    return bool(int(capabilities, 16) >> CAP_SYS_RESOURCE & 1)
