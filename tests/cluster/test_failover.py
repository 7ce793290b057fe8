"""Replica promotion: after crashes and hangs, on `CLUSTER FAILOVER`, and in rolling restarts."""

import itertools
import json
import os
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import redis
import trio
from support.advice import follow_advice
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.tiers import RUN_ALL
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import Cluster, key_slot
from pycluster.cluster.history.record import FailoverRecord
from pycluster.shared_state.history import HISTORY_FILE_NAME, read_history
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.view_file import saved_map_version
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_bus_status
from pycluster.supervisor.monitoring.report.report import ClusterReport, NodeReport
from pycluster.supervisor.processes.process import kill_all

Up = Callable[..., int]


def report(command_line: CommandLine) -> ClusterReport:
    """Return the cluster's status report."""
    return ClusterReport.from_plain(command_line.complete_status())


def node(command_line: CommandLine, port: int) -> NodeReport:
    """Return the status of the node on `port`."""
    return next(each for each in report(command_line).nodes if each.port == port)


def is_healthy(command_line: CommandLine) -> bool:
    """Return whether all nodes are serving and all replication links are up."""
    nodes = report(command_line).nodes
    return all(each.state == "serving" and each.link in (None, "up") for each in nodes)


def last_failover(command_line: CommandLine, before: str) -> FailoverRecord:
    """Wait for the failover record of primary `before`, which is logged after the new primary's first
    write.
    """
    path = command_line.directory.path / HISTORY_FILE_NAME

    def records() -> list[FailoverRecord]:
        return [each for each in read_history(path) if each.before == before]

    wait_until(lambda: bool(records()), "the failover record")
    return records()[-1]


@pytest.fixture
def port(up: Up, command_line: CommandLine) -> int:
    """The first port of a cluster of two primaries, each with a fully synced replica."""
    # With an AOF, a primary that is killed right after its start would return before the failover.
    port = up("--appendonly", "no", nodes=4, replicas=1)
    wait_until(lambda: is_healthy(command_line), "the initial sync")
    return port


@pytest.fixture
def client(port: int) -> Iterator[Cluster[str]]:
    """A client seeded with all nodes, with a timeout long enough for any of these tests."""
    seeds = [("127.0.0.1", port + index) for index in range(4)]
    with Cluster("127.0.0.1", port, seeds=seeds, decode_responses=True, timeout_s=20) as cluster:
        yield cluster


def keys_of(port: int, client: Cluster[str]) -> list[str]:
    """Return up to 20 keys in slots that the node on `port` owns."""
    slots = [
        (start, end) for start, end, primary, *_ in client.execute("CLUSTER", "SLOTS") if primary[1] == port
    ]
    keys = (f"key:{number}" for number in range(1_000))
    return [key for key in keys if any(start <= key_slot(key.encode()) <= end for start, end in slots)][:20]


def test_killed_primary_fails_over_without_data_loss(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    keys = keys_of(port, client)
    for key in keys:
        client.set(key, key)
    client.execute("WAIT", 1, 10_000, node=("127.0.0.1", port))
    os.kill(command_line.pids()[str(port)], signal.SIGKILL)
    assert [client.get(key) for key in keys] == keys
    client.set(keys[0], "newer")
    wait_until(lambda: is_healthy(command_line), "the restart of the killed node")
    assert node(command_line, port).role == "replica"
    assert client.get(keys[0]) == "newer"
    last = last_failover(command_line, str(port))
    assert last.reason == "exited"
    assert f"{port} -> {last.after}: exited" in command_line.succeed("history")
    assert f"({port} exited)" in command_line.run("status").stdout
    assert report(command_line).state == "ok"


@pytest.mark.extended("test_failover_record_survives_a_crash_of_the_bus")
def test_failover_works_without_a_supervisor(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    keys, victim = keys_of(port, client), command_line.pids()[str(port)]
    command_line.kill_supervisor()
    os.kill(victim, signal.SIGKILL)
    assert client.set(keys[0], "value")
    command_line.succeed("up", "--detach")
    assert client.get(keys[0]) == "value"


@pytest.mark.extended
def test_failover_record_survives_a_crash_of_the_bus(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    key, victim = keys_of(port, client)[0], command_line.pids()[str(port)]
    bus = command_line.bus
    command_line.kill_supervisor()
    os.kill(victim, signal.SIGKILL)
    # Only read, so that the bus is still waiting for the first write.
    wait_until(lambda: client.get(key) is None and client.primary_of(key).port != port, "the failover")
    kill_all([bus])
    assert command_line.succeed("history").count(f"  {port} -> ") == 1
    command_line.succeed("up", "--detach")
    assert command_line.succeed("history").count(f"  {port} -> ") == 1


@pytest.mark.extended
def test_supervisor_does_not_restart_the_bus_from_an_outdated_state_file(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=0)
    directory, config, state = (
        command_line.directory,
        command_line.config,
        command_line.path / STATE_FILE_NAME,
    )
    outdated = state.read_bytes()
    command_line.succeed("cli", "SET", "{b}", "value")
    command_line.succeed("move-slots", str(key_slot(b"b")), "--to", str(port + 1))
    version, folder = load_cluster_map(directory).version, directory.node_directory(config.nodes[0])
    wait_until(lambda: saved_map_version(folder, config.cluster_id) >= version, "the saved view")
    bus = adoption.running_bus(directory)
    assert bus is not None
    state.write_bytes(outdated)
    kill_all([bus])
    wait_until(lambda: "bus.state is out of date" in directory.supervisor_log.read_text(), "the refusal")
    assert adoption.running_bus(directory) is None
    follow_advice(command_line, "bus.state: ")
    with Cluster("127.0.0.1", port) as client:
        assert client.get("{b}") == b"value"


@pytest.mark.extended
def test_status_reports_an_unknown_loss_after_a_crash_but_not_after_down(
    up: Up, command_line: CommandLine
) -> None:
    up(nodes=1, replicas=0)
    command_line.succeed("cli", "SET", "key", "value")
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    assert "started, 0 B lost" in command_line.succeed("history")
    assert "missing" not in command_line.run("status").stdout
    assert report(command_line).state == "ok"
    bus = command_line.bus
    nodes = adoption.running_nodes(command_line.directory, command_line.config)
    command_line.kill_supervisor()
    kill_all([bus])
    kill_all([each.identity for each in nodes.values()])
    command_line.succeed("up", "--detach")
    assert "started, loss unknown" in command_line.succeed("history")
    assert "may be missing writes after 1 failover" in command_line.run("status").stdout
    assert report(command_line).state == "ok"


def test_hung_primary_is_killed_and_replaced(
    up: Up, client: Cluster[str], port: int, command_line: CommandLine
) -> None:
    keys, victim = keys_of(port, client), adoption.running_nodes(command_line.directory, command_line.config)
    process = victim[node(command_line, port).node_id].identity
    os.kill(process.pid, signal.SIGSTOP)
    assert client.set(keys[0], "value")
    assert not process.is_alive()
    assert last_failover(command_line, str(port)).reason == "hung"


@pytest.mark.extended("test_failover_skips_a_disconnected_replica_and_loses_no_acked_write")
def test_cluster_failover_is_accepted_only_on_a_replica(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    nodes = report(command_line).nodes
    primary = node(command_line, port)
    replica = next(each for each in nodes if each.primary in (primary.name, primary.node_id, str(port)))
    address = ("127.0.0.1", replica.port)
    assert client.execute("CLUSTER", "FAILOVER", node=address) == "OK"
    assert node(command_line, replica.port).role == "primary"
    with pytest.raises(Exception, match="You should send CLUSTER FAILOVER to a replica"):
        client.execute("CLUSTER", "FAILOVER", node=address)


@pytest.mark.extended("test_nofailover_replica_is_skipped_in_favour_of_other_candidates")
def test_nofailover_replica_is_promoted_only_manually(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    key = keys_of(port, client)[0]
    client.execute("CONFIG", "SET", "appendonly", "yes", node=("127.0.0.1", port))
    (replica,) = (each for each in report(command_line).nodes if each.primary == str(port))
    address = ("127.0.0.1", replica.port)
    client.execute("CONFIG", "SET", "cluster-replica-no-failover", "yes", node=address)
    client.set(key, "value")
    client.execute("WAITAOF", 1, 0, 10_000, node=("127.0.0.1", port))
    os.kill(command_line.pids()[str(port)], signal.SIGKILL)
    assert client.get(key) == "value"
    assert node(command_line, port).role == "primary"
    wait_until(lambda: is_healthy(command_line), "the replica's resync")
    wait_in_sync(command_line.path)
    client.execute("CLUSTER", "FAILOVER", node=address)
    assert node(command_line, replica.port).role == "primary"
    assert client.get(key) == "value"


def force_reconnect(primary: redis.Redis, replica: redis.Redis) -> str:
    """Force a replica to reconnect, and return its new client id on the primary.

    The id is needed because all replicas have the same address over a Unix socket.
    """

    def ids() -> set[str]:
        return {each["id"] for each in primary.client_list(_type="replica")}

    before = ids()
    replica.client_kill_filter(_type="master")
    wait_until(lambda: bool(ids() - before), "the replica's reconnect")
    return (ids() - before).pop()


def test_failover_skips_a_disconnected_replica_and_loses_no_acked_write(
    up: Up, command_line: CommandLine
) -> None:
    port = up("--save", "", nodes=3, replicas=2)
    # The timeout is shorter than the five seconds for which a switchover may hold back acknowledgements.
    acknowledged = ("--consistency", "acknowledged", "--ack-timeout", "4000")
    command_line.succeed("up", *acknowledged, "--repl-backlog-size", "16kb")
    wait_until(lambda: is_healthy(command_line), "the initial sync")
    primary, disconnected = (redis.Redis(port=each, socket_timeout=20) for each in (port, port + 1))
    link_id = force_reconnect(primary, disconnected)
    wait_until(lambda: is_healthy(command_line), "the resync on the new link")
    primary.config_set("repl-diskless-sync-delay", 3_600)
    replica = command_line.node_process(1)
    # Overrun the backlog before the replica can reconnect, so that it must wait for a full resync.
    assert replica.send_signal(signal.SIGSTOP)
    with primary.pipeline(transaction=False) as commands:
        commands.execute_command("CLIENT", "KILL", "ID", link_id)
        for _ in range(20):
            commands.set("large", bytes(100_000))
        commands.execute()
    replica.send_signal(signal.SIGCONT)
    wait_until(lambda: "wait_bgsave" in str(primary.info("replication")), "the replica's full resync request")
    with ThreadPoolExecutor() as threads:
        failover = threads.submit(disconnected.execute_command, "CLUSTER", "FAILOVER")
        for count in itertools.count():
            # Raises if the other replica does not acknowledge the write in time.
            primary.set("count", count)
            if failover.done():
                break
    assert "no replica of this shard has all data" in str(failover.exception())
    assert node(command_line, port + 1).link == "down"
    primary.config_set("repl-diskless-sync-delay", 0)
    wait_until(lambda: is_healthy(command_line), "the full resync")
    wait_in_sync(command_line.path)
    assert disconnected.execute_command("CLUSTER", "FAILOVER")
    wait_until(lambda: node(command_line, port + 1).role == "primary", "the replica's promotion")
    assert disconnected.get("count") == str(count).encode()


@pytest.mark.extended
def test_replica_moved_to_another_shard_can_be_promoted_there(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    before = {each.primary: each for each in report(command_line).nodes if each.role == "replica"}
    moved, primary = before[str(port)], node(command_line, port + 1)
    keys = keys_of(port + 1, client)
    for key in keys:
        client.set(key, key)
    assert client.execute("CLUSTER", "REPLICATE", primary.node_id, node=("127.0.0.1", moved.port)) == "OK"
    wait_until(lambda: node(command_line, moved.port).primary == str(port + 1), "the replica migration")
    wait_until(lambda: is_healthy(command_line), "the sync with the new primary")
    wait_in_sync(command_line.path)
    assert client.execute("CLUSTER", "FAILOVER", node=("127.0.0.1", moved.port)) == "OK"
    assert node(command_line, moved.port).role == "primary"
    assert [client.get(key) for key in keys] == keys


def test_rolling_restart_replaces_all_processes_without_data_loss(
    port: int, client: Cluster[str], command_line: CommandLine
) -> None:
    before = command_line.pids()
    keys = [f"key:{number}" for number in range(100)]
    for key in keys:
        client.set(key, key)
    assert command_line.succeed("restart", "--rolling").count("restarted") == 6
    assert not before.items() & command_line.pids().items()
    assert [client.get(key) for key in keys] == keys


@pytest.mark.extended
def test_short_chaos_run_violates_no_guarantee(command_line: CommandLine) -> None:
    port = find_free_port_range(6)
    options = ("--consistency", "acknowledged", "--cluster-node-timeout", "1000", "--save", "")
    command_line.succeed("up", "--detach", "--nodes", "6", "--replicas", "1", "--port", str(port), *options)
    page = command_line.directory.path / "run.html"
    seconds = "15" if RUN_ALL else "5"
    output = command_line.succeed("chaos", "--exactly-once", "--seconds", seconds, "--html", str(page))
    assert "0 errors, 0 lost or duplicated effects" in output
    assert "0 keys lost an acknowledged write, 0 histories are not linearizable" in output
    assert "<svg" in page.read_text()
    history = command_line.directory.path / "run.jsonl"
    output = command_line.succeed(
        "chaos", "--scenario", "stale_read_after_slot_move", "--history", str(history)
    )
    assert "migration of slot" in output
    commands = {json.loads(line)["command"] for line in history.read_text().splitlines()}
    assert commands >= {"GET", "SET", "SET IFEQ", "MULTI", "EVAL", "WATCH, MULTI"}
    output = command_line.succeed("chaos", "--scenario", "stopped_past_its_timeout")
    assert "the old process has exited" in output
    lines = command_line.succeed("history", "--json").splitlines()
    assert all(json.loads(line)["after"] for line in lines)
    command_line.succeed("down")
    assert "no supervisor is running" in command_line.run("chaos").stderr


@pytest.mark.extended
def test_chaos_counts_replicas_that_were_added_later(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port))
    chaos = ("chaos", "--faults", "kill-replica", "--seconds", "1", "--clients", "1")
    assert "a shard has no replicas" in command_line.run(*chaos).stderr
    command_line.succeed("add-node", "--replica-of", str(port), "--port", str(port + 1))
    assert " 0 keys lost an acknowledged write" in command_line.succeed(*chaos)


@pytest.mark.extended("test_short_chaos_run_violates_no_guarantee")
@pytest.mark.parametrize(
    ("mode", "verdict"),
    [("eventual", "passed: no write was lost"), ("acknowledged", ", 0 histories are not linearizable")],
    ids=["eventual", "acknowledged"],
)
def test_chaos_scenario_gives_a_verdict_or_fails(command_line: CommandLine, mode: str, verdict: str) -> None:
    port = find_free_port_range(7)
    options = ("--consistency", mode, "--redis-port", str(port + 6))
    command_line.succeed("up", "--detach", "--nodes", "3", "--replicas", "2", "--port", str(port), *options)
    output = command_line.succeed("chaos", "--scenario", "stale_read_after_switchover", "--clients", "1")
    assert "restart of" in output
    assert verdict in output
    for scenario in ("stale_read_after_slot_move", "everything_at_once"):
        refused = command_line.run("chaos", "--scenario", scenario)
        assert (refused.returncode, "needs two shards" in refused.stderr) == (1, True), refused.stderr


@pytest.mark.extended
def test_chaos_clients_without_retries_see_no_error_through_the_proxy(command_line: CommandLine) -> None:
    port = find_free_port_range(8)
    options = ("--consistency", "acknowledged", "--ack-timeout", "8000", "--save", "")
    command_line.succeed("up", "--detach", "--nodes", "6", "--replicas", "2", "--port", str(port), *options)
    assert "--proxy needs a proxy port" in command_line.run("chaos", "--proxy").stderr
    proxy_ports = ("--proxy-port", f"{port + 6},timeout=50", "--memcached-port", f"{port + 7}=cluster")
    command_line.succeed("up", "--detach", *proxy_ports)
    faults = ("--faults", "kill-primary", "--seconds", "15" if RUN_ALL else "3")
    output = command_line.succeed("chaos", "--proxy", "--exactly-once", *faults)
    assert "killed the primary" in output
    assert all(f" at {kind} ports" in output for kind in ("proxy", "memcached"))
    assert "0 keys lost an acknowledged write, 0 histories are not linearizable" in output
    assert " 0 lost or duplicated effects" in output
    assert "proxy clients: 0 errors, longest wait" in output


@pytest.mark.extended("test_fully_hung_shard_resumes_without_a_failover")
def test_no_failover_occurs_when_primary_and_replica_both_hang(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed("up", "-d", "--nodes", "2", "--port", str(port))
    wait_until(lambda: is_healthy(command_line), "the initial sync")
    wait_in_sync(command_line.path)
    nodes = adoption.running_nodes(command_line.directory, command_line.config).values()

    def waits() -> str:
        query = partial(query_bus_status, command_line.directory.bus_socket, timeout_s=WAIT_TIMEOUT_S)
        return " ".join(each.waits_for for each in trio.run(query).waits)

    with redis.Redis(port=port) as client:
        client.set("key", "value")
        for each in nodes:
            assert each.identity.send_signal(signal.SIGSTOP)
        wait_until(
            lambda: f"{port} or {port + 1}, which are not responding" in waits(),
            "the shard's report of both hung nodes",
        )
        # Once the first node responds, the bus may kill the second.
        for each in nodes:
            each.identity.send_signal(signal.SIGCONT)
        wait_until(lambda: not waits(), "the shard's recovery")
    wait_until(lambda: is_healthy(command_line), "the recovery of both nodes")
    wait_until(lambda: all(redis.Redis(port=each).dbsize() == 1 for each in (port, port + 1)), "the write")
