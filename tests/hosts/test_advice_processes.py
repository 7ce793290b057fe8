"""The advice of `status` and `doctor` for a host's processes and files resolves the reported problem."""

import os
import shutil
import signal
import stat

import pytest
from hosts.checklist import PASSWORD
from hosts.machines import PORT, Host
from hosts.runbook import RUNBOOK_TIMEOUT_S, Runbook
from support.advice import advised_commands, follow_advice, wait_for_report, wait_until_resolved
from support.programs import require_program
from support.waiting import wait_until

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.sockets.client_sockets import socket_path
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.view_file import VIEW_FILE_NAME
from pycluster.supervisor.duties.backup_schedule import SCHEDULE_FILE_NAME
from pycluster.supervisor.monitoring.host import HostState

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


def _processes(host: Host) -> dict[str, ProcessIdentity]:
    """Return the proxy, the bus and a replica, by the prefix of their findings."""
    state, replica = HostState(host.cli.directory, host.cli.config), host.cli.config.nodes[1]
    assert state.proxy is not None
    assert state.bus is not None
    return {
        "proxy: ": state.proxy,
        "bus: not responding": state.bus,
        f"{replica.name}: not responding": state.nodes[replica.node_id].identity,
    }


@pytest.mark.extended
def test_suspended_processes_are_resumed(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    # The bus would kill a silent node, and the supervisor's watchdogs would replace the other processes.
    cli.succeed("up", "--cluster-node-timeout", "600000")
    cli.kill_supervisor()
    for problem, process in _processes(single_host).items():
        process.send_signal(signal.SIGSTOP)
        assert follow_advice(cli, problem) == f"kill -CONT {process.pid}"
    [up] = advised_commands(cli, "no supervisor", source="status")
    runbook.run_in_background(single_host, up)
    runbook.check(single_host)


@pytest.mark.extended
def test_dead_processes_are_replaced(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    for problem, process in _processes(single_host).items():
        cli.kill_supervisor()
        process.send_signal(signal.SIGKILL)
        follow_advice(cli, problem)
    # The supervisor would recreate a deleted socket.
    os.mknod(cli.path / "dead.sock", stat.S_IFSOCK | 0o600)
    (cli.path / "dead.sock").replace(cli.directory.control_socket)
    follow_advice(cli, "control socket refuses connections")
    runbook.check(single_host)
    runbook.power_cut()
    [up] = advised_commands(single_host.cli, "to start the cluster", source="status")
    runbook.run_in_background(single_host, up)
    runbook.check(single_host)


@pytest.mark.extended
def test_endless_function_and_script_are_stopped(runbook: Runbook, single_host: Host) -> None:
    require_program("redis-cli")
    cli, problem = single_host.cli, "abort the running script"
    cli.succeed("config", "set", "busy-reply-threshold", "10")
    with single_host.client(PORT) as pooled, pooled.client() as client:
        client.function_load("#!lua name=a\nredis.register_function('spin', function() while 1 do end end)")
        client.connection.send_command("FCALL", "spin", 0)
        assert follow_advice(cli, problem, stdin=PASSWORD).endswith("function kill")
        client.connection.send_command("EVAL", "redis.call('SET', KEYS[1], 1) while 1 do end", 1, "key")
        force, _kill = advised_commands(cli, problem)
        cli.shell(force)
    runbook.check(single_host)


@pytest.mark.extended
def test_lost_bus_state_is_rebuilt(runbook: Runbook, single_host: Host) -> None:
    cli, state = single_host.cli, single_host.cli.path / STATE_FILE_NAME
    state.unlink()
    follow_advice(cli, "bus.state: ")
    runbook.check(single_host)
    cli.succeed("down")
    state.write_text("damaged")
    follow_advice(cli, "bus.state: ")
    runbook.finish(single_host)


@pytest.mark.extended
def test_damaged_view_and_deleted_sockets_are_recreated(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    view = cli.directory.node_directory(cli.config.nodes[0]) / VIEW_FILE_NAME
    view.write_text("damaged")
    follow_advice(cli, "cluster.view file is damaged")
    cli.succeed("down")
    view.write_text("damaged")
    follow_advice(cli, "cluster.view file is damaged")
    for port in (PORT, *cli.config.plain_ports):
        socket_path(cli.path, port).unlink()
        follow_advice(cli, f"{port}.sock is missing")
    runbook.check(single_host)


@pytest.mark.extended
def test_outdated_list_of_nodes_is_reconciled(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    cli.succeed("up", "--cache", "96mb")
    outdated = {name: (cli.path / name).read_bytes() for name in ("cluster.json", STATE_FILE_NAME)}
    cli.succeed("add-node", "--replica-of", str(PORT))
    added = cli.config.nodes[-1]
    for name, content in outdated.items():
        cli.succeed("down")
        (cli.path / name).write_bytes(content)
        follow_advice(cli, f"{name}: ")
        runbook.check(single_host)
        assert added.name in cli.pids()
    cli.succeed("cli", "--port", str(PORT), "CLUSTER", "FORGET", added.node_id)
    follow_advice(cli, "bus.state: does not list")
    runbook.check(single_host)


@pytest.mark.extended
def test_failed_snapshot_and_aof_rewrite_are_repeated(runbook: Runbook, single_host: Host) -> None:
    require_program("redis-cli")
    cli = single_host.cli
    folder = cli.directory.node_directory(cli.config.nodes[0])
    cli.succeed("up", "--appendonly", "yes")
    for request, obstacle, problem in (
        ("BGSAVE", folder / "dump.rdb", "could not save its RDB snapshot"),
        ("BGREWRITEAOF", folder / "appendonlydir/temp-appendonly.aof.base", "could not rewrite its append"),
    ):
        obstacle.unlink(missing_ok=True)
        (obstacle / "entry").mkdir(parents=True)
        cli.run("cli", "--port", str(PORT), request)
        logs, retry = advised_commands(cli, problem)
        assert "directory" in cli.shell(logs)
        shutil.rmtree(obstacle)
        cli.shell(retry, stdin=PASSWORD)
        wait_until_resolved(cli, problem)
    runbook.finish(single_host)


@pytest.mark.extended
def test_failed_backup_is_retried(runbook: Runbook, single_host: Host) -> None:
    cli, folder = single_host.cli, single_host.folder / "backups"
    (cli.path / SCHEDULE_FILE_NAME).write_text("damaged")
    follow_advice(cli, "is corrupt", FOLDER="backups")
    wait_until(lambda: any(folder.glob("*Z")), "the first backup")
    runbook.power_cut()
    shutil.rmtree(folder)
    folder.touch()
    runbook.start(single_host)
    wait_for_report(single_host.cli, "status", lambda output: "backup failed" in output)
    folder.unlink()
    follow_advice(single_host.cli, "backup failed")
    assert any(folder.glob("*Z"))
