"""The tests that the gate keeps, and the division of the complete suite into parts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.tiers import FIRST_TIER

CHECKOUT = Path(__file__).parents[2]

DESIGN_RULES = {
    "slots": "cluster/test_cluster_commands.py::test_all_nodes_report_the_same_slots",
    "one cluster map": "hosts/test_lost_hosts.py",
    "voters are hosts": "hosts/test_lost_hosts.py::test_writes_resume_on_other_hosts_when_a_host_is_lost",
    "one writer": "hosts/test_proxy.py::test_every_host_serves_all_keys_and_hides_the_loss_of_a_host",
    "leases": "replication/test_lease_renewal.py",
    "acknowledged writes": "planned/test_planned.py::test_acknowledged_writes_survive_scripted_faults",
    "data only moves forward": "replication/test_newest_files.py",
    "promote or restart": "cluster/test_process_crashes.py::test_killed_node_is_restarted",
    "failure detection": "cluster/test_failover.py::test_hung_primary_is_killed_and_replaced",
    "planned stops lose nothing": "cluster/test_planned_shutdowns.py",
    "the minority executes no writes": "hosts/test_lost_hosts.py",
    "full stop": "hosts/test_reboot.py::test_hosts_start_one_after_the_other_after_a_power_cut",
    "slots migrate atomically": "cluster/test_migration.py",
    "state travels with its key": "once/test_records.py::test_records_follow_failovers_and_slot_moves",
    "the same access rules at every entry point": "proxy/test_access.py",
    "no silent wrong answer": "cluster/test_scans.py",
    "a successor must be ready": "replication/test_failover.py",
    "features survive events": "hosts/test_chaos_matrix.py::test_crash_violates_no_invariant",
    "each fact has one home": "cluster/test_cluster_wide_settings.py",
    "saved data stays saved": "cluster/test_power_cuts.py",
    "every state has a way out": "cluster/test_settings.py::test_lost_state_is_rebuilt_from_the_nodes_files",
    "claims hold for the recommended setup": "install/test_shell_blocks.py",
    "the kernel's limits": "proxy/test_client_limits.py::test_ports_announce_what_they_can_serve",
    "the client is a guest": "cluster/client/test_client_forks.py",
    "one diagnosis": "hosts/test_advice_diagnosis.py::test_proxy_crashes",
    "we test what users run": "hosts/test_tls.py::test_replication_and_remote_clients_require_tls",
    "equal positions mean equal data": "planned/test_rounds.py",
    "a short fault is a delay": "hosts/test_blackouts.py",
    "slow is not dead": "cluster/client/test_overload.py",
    "what we accept, we can give back": "cluster/test_backup.py",
    "no start destroys the only copy": "cluster/test_damaged_files.py",
}
"""The end-to-end tests of each design rule. The first tier lists those of the README's highlights."""


def _collect(*args: str | Path, runs_all: bool) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "--config-file=pyproject.toml", *args],
        cwd=CHECKOUT,
        env={**os.environ, "PYCLUSTER_TEST_ALL": str(int(runs_all))},
        capture_output=True,
        text=True,
        check=False,
    )


def _test_ids(*args: str | Path, runs_all: bool) -> list[str]:
    result = _collect(*args, runs_all=runs_all)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.partition("\n\n")[0].splitlines()


def test_gate_has_a_test_of_each_design_rule_and_highlight() -> None:
    entries = [f"tests/{each}" for each in (*DESIGN_RULES.values(), *FIRST_TIER) if ".py" in each]
    # A test that the command line names would run even if it is extended, so name only the files.
    test_ids = _test_ids(*sorted({each.partition("::")[0] for each in entries}), runs_all=False)
    kept = {each.partition(separator)[0] for each in test_ids for separator in ("::", "[")}
    missing = [each for each in entries if each not in kept]
    assert not missing, f"the gate runs no test of {missing}"


@pytest.mark.gate_cases("tests/planned")
@pytest.mark.parametrize("folder", ["tests/planned", "tests"])
def test_parts_run_each_test_exactly_once(folder: str) -> None:
    complete = _test_ids(folder, runs_all=True)
    parts = [_test_ids(folder, f"--part={number}/3", runs_all=True) for number in (1, 2, 3)]
    assert sorted(each for part in parts for each in part) == sorted(complete)
    assert min(map(len, parts)) > len(complete) / 6


def test_gate_runs_the_named_cases_and_rejects_an_unknown_name(tmp_path: Path) -> None:
    def write(case: str) -> Path:
        markers = f"@pytest.mark.gate_cases('{case}')\n@pytest.mark.parametrize('name', ['a', 'b'])"
        (path := tmp_path / f"test_{case}.py").write_text(f"import pytest\n{markers}\ndef test(name): ...")
        return path

    assert [each[-3:] for each in _test_ids(write("b"), runs_all=False)] == ["[b]"]
    assert "gate_cases of test names ['c']" in _collect(write("c"), runs_all=False).stdout
