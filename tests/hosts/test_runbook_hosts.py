"""The procedures of `docs/guides/hosts.md`, except the removal of a lost host."""

from hosts.runbook import Runbook, sampled
from support.shell_blocks import guide_commands


@sampled
def test_host_is_taken_down_for_maintenance(runbook: Runbook) -> None:
    first, second, _third = hosts = runbook.create()
    down, up, rebalance = guide_commands("hosts.md#take-a-host-down-for-maintenance")
    assert "can lose any one host" in runbook.run(first, "pycluster status")
    runbook.run(first, down)
    runbook.check_data(second)
    runbook.run(first, up)
    runbook.run(first, rebalance)
    runbook.finish(*hosts)
