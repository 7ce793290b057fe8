"""The advice of `status` and `doctor` for a witness, and for another host's bus, resolves the problem."""

import shutil
import signal
from pathlib import Path

import pytest
from hosts.machines import BUS_PORT, Host, wait_for_replicas, wait_for_voters
from hosts.runbook import RUNBOOK_TIMEOUT_S, Runbook
from support.advice import (
    advised_commands,
    follow_advice,
    wait_for_clean_report,
    wait_for_report,
    wait_until_resolved,
)

from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.processes.process import kill_all, stop_all

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)

UNREACHABLE = "unreachable from the other hosts"
JOIN = {"HOST": "10.0.0.1", "BUSPORT": str(BUS_PORT), "FILE": "secret"}


def _start(runbook: Runbook, *options: str) -> tuple[Host, ...]:
    """Start two hosts with one node each and a witness, and return the three."""
    first, second, witness = hosts = runbook.hosts[:3]
    first.up("--nodes", "1", "--replicas", "0", *options)
    second.join(first)
    runbook.copy_secret(first)
    runbook.run_in_background(
        witness, f"pycluster witness --bind 10.0.0.3 --join 10.0.0.1:{BUS_PORT} --secret-file secret"
    )
    wait_for_voters(first, 3)
    wait_for_replicas(first, 1)
    _check(witness)
    return hosts


def _check(*hosts: Host) -> None:
    for host in hosts:
        wait_for_report(host.cli, "status", lambda output: " is ok" in output and "any one host" in output)
        wait_for_clean_report(host.cli)


@pytest.mark.extended("the same advice on a host with nodes")
@pytest.mark.timeout(900)
def test_suspended_or_dead_witness_votes_again(runbook: Runbook) -> None:
    first, _second, witness = _start(runbook)
    witness.cli.bus.send_signal(signal.SIGSTOP)
    assert "recover" not in wait_for_report(witness.cli, "status", lambda text: "no write lease" in text)
    follow_advice(witness.cli, "bus: not responding")
    _check(witness)
    witness.power_cut()
    _up, start, _recover = advised_commands(first.cli, UNREACHABLE)
    assert advised_commands(witness.cli, "only its files were checked")[0].startswith(start)
    runbook.run_in_background(witness, start)
    _check(first, witness)
    witness.power_cut()
    [up] = advised_commands(witness.cli, "to start the cluster", source="status")
    runbook.run_in_background(witness, up)
    _check(witness)


@pytest.mark.extended
def test_witness_without_its_state_joins_again(runbook: Runbook) -> None:
    first, _second, witness = _start(runbook)
    witness.power_cut()
    (witness.cli.path / STATE_FILE_NAME).unlink()
    down, recover, join, *_sole_host = advised_commands(witness.cli, "bus.state: ", **JOIN)
    runbook.run(witness, down)
    shutil.rmtree(witness.cli.path)
    wait_for_report(first.cli, "doctor", lambda output: UNREACHABLE in output)
    runbook.run(first, recover, stdin="y\n")
    runbook.run_in_background(witness, join)
    _check(first, witness)


@pytest.mark.extended("the same advice on a host with nodes")
def test_witness_gets_a_zone_label(runbook: Runbook) -> None:
    first, second, witness = _start(runbook, "--zone", "a")
    runbook.run(second, "pycluster up --zone b")
    label = advised_commands(first.cli, "they count as one zone", NAME="c")[-1]
    runbook.run(witness, "pycluster down")
    runbook.run_in_background(witness, label)
    wait_until_resolved(first.cli, "they count as one zone")


@pytest.mark.extended("the same advice on a host with nodes")
def test_witness_replaces_its_damaged_certificate(runbook: Runbook) -> None:
    _first, _second, witness = _start(runbook)
    # A running witness would replace the certificate itself.
    stop_all([witness.cli.bus])
    Path(witness.cli.config.settings["tls-cert-file"]).write_text("damaged")
    [start] = advised_commands(witness.cli, "check the clock")
    runbook.run_in_background(witness, start)
    _check(witness)


@pytest.mark.extended("the same advice on a host with nodes")
def test_witness_finds_hosts_that_have_moved(runbook: Runbook) -> None:
    first, second, witness = _start(runbook)
    moved = runbook.hosts[3]
    runbook.power_cut()
    second.cli.path.rename(moved.cli.path)
    runbook.start(witness)
    [join] = advised_commands(witness.cli, "do not respond at their known", **JOIN | {"HOST": "10.0.0.4"})
    stop_all([witness.cli.bus])
    runbook.run_in_background(witness, join)
    runbook.run(moved, "pycluster up --detach --bind 10.0.0.4")
    runbook.start(first)
    _check(witness)


@pytest.mark.extended
def test_remote_node_recovers_from_the_loss_of_its_bus_or_its_host(runbook: Runbook) -> None:
    first, second, _witness = _start(runbook)
    second.cli.kill_supervisor()
    kill_all([second.cli.bus])
    [doctor] = advised_commands(first.cli, "its bus port does not")
    assert "recover" not in runbook.run(second, doctor, status=1).partition("bus: not responding")[0]
    follow_advice(second.cli, "bus: not responding")
    _check(first)
    second.power_cut()
    up = advised_commands(first.cli, UNREACHABLE)[0]
    runbook.run(second, up)
    _check(first)


@pytest.mark.extended
def test_acknowledged_writes_resume_with_a_replacement_for_a_lost_replica(runbook: Runbook) -> None:
    first, second = runbook.hosts[:2]
    first.up("--nodes", "1", "--replicas", "0", "--consistency", "acknowledged")
    second.join(first)
    wait_for_replicas(first, 1)
    second.machine.kill_all()
    follow_advice(first.cli, UNREACHABLE, stdin="y\n")
    assert "add-node" in follow_advice(first.cli, "cannot accept writes")
    first.set_once_writable("key", "value")
