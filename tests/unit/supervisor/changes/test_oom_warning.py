"""`up` warns before a node that is above its limit rejects writes or starts to evict."""

import pytest
from unit.supervisor.planning import observation

from pycluster.supervisor.changes.checks.plan_impact import check_all_hosts
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.directory.layout import ClusterDirectory


@pytest.mark.parametrize(
    ("limit", "settings", "warnings"),
    [
        ("64mb", {"maxmemory": "14mb"}, ["writes will fail with OOM"]),
        ("64mb", {"maxmemory": "32mb"}, []),
        ("14mb", {"maxmemory-policy": "allkeys-lru"}, ["6.0 MiB of 20.0 MiB of data will be evicted"]),
        ("14mb", {"maxmemory-policy": "allkeys-lru", "maxmemory": "32mb"}, []),
        ("64mb", {"maxmemory-policy": "allkeys-lru"}, []),
    ],
)
def test_limit_below_the_data_is_reported(tmp_path, limit, settings, warnings):
    directory, options = ClusterDirectory(tmp_path), UpOptions(settings=settings)
    before = UpOptions(nodes=1, replicas=0, settings={"maxmemory": limit}).new_config()
    folder = directory.node_directory(before.nodes[0])
    folder.mkdir(parents=True)
    (folder / "dump.rdb").write_bytes(b"REDIS0011\xfa\x08used-mem\xc2" + (20 << 20).to_bytes(4, "little"))
    _plan, impact = check_all_hosts(directory, make_plan(options, observation(before)))
    assert all(text in line for text, line in zip(warnings, impact.lines, strict=True))
