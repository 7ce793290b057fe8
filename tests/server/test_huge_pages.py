"""The `huge-pages` setting controls which memory a node advises the kernel to back with huge pages."""

import re
from pathlib import Path

import pytest
import redis
from support.ports import free_port
from support.server_program import running_server

REGION_KB = 32 << 10


def advised_kb(pid: int) -> int:
    """Return the total size of a process's regions for keys that are marked `MADV_HUGEPAGE`.

    Python marks the arenas for its own objects too. Unlike a region, they are far smaller than 32 MiB.
    """
    mappings = re.findall(
        r"^Size: +(\d+) kB.*?^VmFlags:(.*?)$", Path(f"/proc/{pid}/smaps").read_text(), re.M | re.S
    )
    return sum(int(size) for size, flags in mappings if "hg" in flags.split() and int(size) >= REGION_KB)


def add_a_region_of_keys(client: redis.Redis, prefix: str) -> None:
    for thousand in range(34):
        client.mset({f"{prefix}:{thousand}:{number}": b"v" * 1_000 for number in range(1_000)})


@pytest.mark.skipif(
    not Path("/sys/kernel/mm/transparent_hugepage").exists(), reason="no kernel support for THP"
)
def test_only_memory_allocated_while_enabled_uses_huge_pages() -> None:
    port = free_port()
    with (
        running_server("--port", str(port), "--save", "", "--huge-pages", "no") as node,
        redis.Redis(port=port) as client,
    ):
        add_a_region_of_keys(client, "small")
        assert advised_kb(node.pid) == 0
        client.config_set("huge-pages", "yes")
        add_a_region_of_keys(client, "huge")
        assert advised_kb(node.pid) >= REGION_KB
