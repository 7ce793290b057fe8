"""`up` warns before it lowers a limit below the data of a node that evicts nothing."""

import pytest
from unit.supervisor.planning import observation

from pycluster.supervisor.changes.checks.plan_impact import check_all_hosts
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.directory.layout import ClusterDirectory


@pytest.mark.parametrize(("limit", "warns"), [("14mb", True), ("32mb", False)])
def test_limit_below_the_data_is_reported(tmp_path, limit, warns):
    directory, options = ClusterDirectory(tmp_path), UpOptions(settings={"maxmemory": limit})
    before = UpOptions(nodes=1, replicas=0, settings={"maxmemory": "64mb"}).new_config()
    folder = directory.node_directory(before.nodes[0])
    folder.mkdir(parents=True)
    (folder / "dump.rdb").write_bytes(b"REDIS0011\xfa\x08used-mem\xc2" + (20 << 20).to_bytes(4, "little"))
    _plan, impact = check_all_hosts(directory, make_plan(options, observation(before)))
    assert any("writes will fail with OOM" in line for line in impact.lines) is warns
