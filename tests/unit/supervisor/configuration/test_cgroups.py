"""Memory and CPU limits of cgroups, read from fake /proc and /sys trees."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

import attrs
import pytest
from unit.supervisor.changes.test_memory_shares import make_config

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration import cgroups
from pycluster.supervisor.configuration.memory import total_memory_bytes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import maxmemory_share
from pycluster.supervisor.directory.records import FileLock

MIB = 1 << 20
V1_UNLIMITED = 9223372036854771712
V1 = "40 36 0:36 / {sys}/memory rw,relatime shared:9 - cgroup cgroup rw,memory"
CPU_V1 = "41 36 0:37 / {sys}/cpu rw - cgroup cgroup rw,cpu,cpuacct"
V2 = "46 36 0:42 / {sys} rw - cgroup2 cgroup2 rw,nsdelegate"
HYBRID = f"{V1}\n46 36 0:42 / {{sys}}/unified rw - cgroup2 cgroup2 rw"
CONTAINER = "40 36 0:36 /pod/box {sys}/memory ro - cgroup cgroup rw,memory"


@attrs.frozen
class FakeSystem:
    root: Path

    def write(self, mounts: str, membership: str, files: Mapping[str, object], pid: str = "self") -> None:
        sys = str(self.root / "sys fs").replace(" ", r"\040")
        texts = {f"sys fs/{name}": text for name, text in files.items()}
        texts |= {"proc/self/mountinfo": mounts.format(sys=sys), f"proc/{pid}/cgroup": membership}
        for name, text in texts.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(f"{text}\n")


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeSystem:
    monkeypatch.setattr(cgroups, "PROC", tmp_path / "proc")
    return FakeSystem(tmp_path)


@pytest.mark.parametrize(
    ("mounts", "membership", "files", "expected"),
    [
        (V2, "0::/a/b", {"a/b/memory.max": "max", "a/memory.max": 7}, 7),
        (V2, "0::/a/b", {"a/b/memory.max": 5, "a/memory.max": 7}, 5),
        (V2, "0::/a/b", {"memory.max": 3, "other/memory.max": 1}, 3),
        (V2, "0::/a::b", {"a::b/memory.max": 3}, 3),
        (V2, "0::/a", {"a/memory.max": "max"}, None),
        (V2, "0::/../outside", {"memory.max": 3}, None),
        (V1, "5:cpu:/x\n4:memory:/a/b", {"memory/a/b/memory.limit_in_bytes": 5}, 5),
        (
            HYBRID,
            "4:memory:/system.slice/cache.service\n1:name=systemd:/x\n0::/x",
            {
                "memory/memory.limit_in_bytes": V1_UNLIMITED,
                "memory/system.slice/memory.limit_in_bytes": 6,
                "memory/system.slice/cache.service/memory.limit_in_bytes": 9,
                "memory/x/memory.limit_in_bytes": 1,
            },
            6,
        ),
        (
            "40 36 0:36 / {sys}/unified rw - cgroup2 none rw",
            "3:cpu:/\n0::/a",
            {"unified/a/memory.max": 4},
            4,
        ),
        (
            "40 36 0:36 / {sys}/both rw - cgroup cgroup rw,cpu,memory",
            "4:cpu,memory:/a",
            {"both/a/memory.limit_in_bytes": 4},
            4,
        ),
        (CONTAINER, "4:memory:/pod/box", {"memory/memory.limit_in_bytes": 8}, 8),
        (CONTAINER, "4:memory:/pod/box/job", {"memory/job/memory.limit_in_bytes": 2}, 2),
        (
            CONTAINER,
            "4:memory:/pod/box",
            {"memory/memory.limit_in_bytes": 8, "memory/memory.stat": "rss 1\nhierarchical_memory_limit 6"},
            6,
        ),
        ("", "garbage", {}, None),
    ],
)
def test_lowest_memory_limit_in_the_cgroup_hierarchy_applies(
    system: FakeSystem, mounts: str, membership: str, files: dict[str, object], expected: int | None
) -> None:
    system.write(mounts, membership, files)
    assert cgroups.memory_limit_bytes() == expected


def test_machine_memory_applies_without_a_lower_limit(system: FakeSystem) -> None:
    system.write(V1, "4:memory:/", {"memory/memory.limit_in_bytes": V1_UNLIMITED})
    assert total_memory_bytes() == os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


@pytest.fixture
def supervisor_lock(tmp_path: Path) -> Iterator[FileLock]:
    """The lock of a cluster directory, held by this process as if it were the supervisor."""
    directory, identity = ClusterDirectory(tmp_path / "data"), ProcessIdentity.from_pid(os.getpid())
    directory.make_directory()
    lock = FileLock(directory.supervisor_lock_path)
    assert identity is not None
    assert lock.acquire()
    lock.write(identity.to_record())
    yield lock
    lock.release()


def test_percentage_refers_to_the_cgroup_of_the_running_supervisor(
    system: FakeSystem, supervisor_lock: FileLock
) -> None:
    system.write(V2, "0::/shell", {"shell/memory.max": 8_000 * MIB})
    system.write(V2, "0::/service", {"service/memory.max": 4_000 * MIB}, pid=str(os.getpid()))
    directory = ClusterDirectory(supervisor_lock.path.parent)
    directory.write_config(make_config(cache="50%"))
    running = directory.load_config()
    assert running is not None
    assert (maxmemory_share(running), maxmemory_share(running.with_cache_budget("60%"))) == ("500mb", "600mb")
    directory.write_config(running)
    assert "supervisor_pid" not in directory.config_file.read_text()
    supervisor_lock.release()
    stopped = directory.load_config()
    assert stopped is not None
    assert maxmemory_share(stopped) == "1000mb"


@pytest.mark.parametrize(
    ("mounts", "membership", "files", "expected"),
    [
        (V2, "0::/a/b", {"a/b/cpu.max": "max 100000", "a/cpu.max": "250000 100000"}, 3),
        (V2, "0::/a", {"a/cpu.max": "10000 100000"}, 1),
        (V2, "0::/a", {"a/cpu.max": "6400000 100000"}, 16),
        (CPU_V1, "3:cpu,cpuacct:/a", {"cpu/a/cpu.cfs_quota_us": 200, "cpu/a/cpu.cfs_period_us": 50}, 4),
        (CPU_V1, "3:cpu,cpuacct:/a", {"cpu/a/cpu.cfs_quota_us": -1, "cpu/a/cpu.cfs_period_us": 50}, 16),
    ],
)
def test_cpu_quota_limits_the_usable_cores(
    system: FakeSystem,
    monkeypatch: pytest.MonkeyPatch,
    mounts: str,
    membership: str,
    files: dict[str, object],
    expected: int,
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _pid: set(range(16)))
    system.write(mounts, membership, files)
    assert cgroups.usable_cores_count() == expected


@pytest.mark.parametrize(
    ("mounts", "membership", "folder"), [(V2, "0::/pod/box", ""), (CPU_V1, "3:cpu,cpuacct:/pod/box", "cpu/")]
)
def test_throttling_includes_the_quota_of_an_ancestor(
    system: FakeSystem, mounts: str, membership: str, folder: str
) -> None:
    files = {
        f"{folder}pod/cpu.stat": "usage_usec 9\nnr_periods 50\nnr_throttled 40\nthrottled_usec 7",
        f"{folder}pod/box/cpu.stat": "nr_periods 0\nnr_throttled 0",
    }
    system.write(mounts, membership, files, pid="7")
    assert cgroups.cpu_throttling(7) == (50, 40)
    assert cgroups.cpu_throttling(7).ratio_since(cgroups.CpuThrottling(40, 35)) == 0.5
