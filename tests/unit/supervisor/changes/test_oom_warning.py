"""`up` warns before it lowers a limit below the data of a node that evicts nothing."""

import pytest

from pycluster.supervisor.changes.checks.up_checks import confirm_data_loss
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory


@pytest.mark.parametrize(("limit", "warns"), [("14mb", True), ("32mb", False)])
def test_limit_below_the_data_is_reported(tmp_path, capsys, limit, warns):
    directory, options = ClusterDirectory(tmp_path), UpOptions(settings={"maxmemory": limit})
    before = UpOptions(nodes=1, replicas=0, settings={"maxmemory": "64mb"}).new_config()
    folder = directory.node_directory(before.nodes[0])
    folder.mkdir(parents=True)
    (folder / "dump.rdb").write_bytes(b"REDIS0011\xfa\x08used-mem\xc2" + (20 << 20).to_bytes(4, "little"))
    confirm_data_loss(directory, before, options.with_settings(before), options, assume_yes=True)
    assert ("writes will fail with OOM" in capsys.readouterr().err) is warns
