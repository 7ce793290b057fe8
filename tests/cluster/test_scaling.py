"""Adding and removing nodes and moving slots in a running cluster, under client load."""

import itertools
import json
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Self

import pytest
import redis
from support.cluster_state import complete_report
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.tiers import LOAD_PAUSE_S
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import Cluster
from pycluster.cluster.slots import SLOT_COUNT, key_slot
from pycluster.supervisor.changes.checks.ports import find_free_port_range

Up = Callable[..., int]

KEYS, VALUE_BYTES = 150, 1_000_000


def nodes_of(command_line: CommandLine) -> dict[str, dict[str, Any]]:
    """Return the status of every node, by name."""
    report = complete_report(command_line.path)
    return {node["name"]: node for node in report.to_plain()["nodes"]}


def slot_count(node: dict[str, Any]) -> int:
    return sum(end - start + 1 for start, end in node["slots"])


def test_added_primary_and_replica_persist_across_a_cluster_restart(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    client = redis.RedisCluster("127.0.0.1", port, decode_responses=True)
    client.set("kept", 1)
    output = json.loads(command_line.succeed("add-node", "--json"))
    primary, replica = output["joined"]
    nodes = nodes_of(command_line)
    assert (nodes[primary]["role"], slot_count(nodes[primary])) == ("primary", 0)
    assert (nodes[replica]["role"], nodes[replica]["primary"]) == ("replica", primary)
    # Even a node without slots redirects clients to the slot's owner.
    assert redis.RedisCluster("127.0.0.1", int(primary), decode_responses=True).get("kept") == "1"
    command_line.succeed("down")
    command_line.succeed("up", "--detach", "--nodes", "2", "--replicas", "1")
    assert nodes_of(command_line).keys() == nodes.keys()
    assert client.get("kept") == "1"


def test_add_node_can_add_a_replica_to_a_given_primary(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "", nodes=2, replicas=0)
    assert command_line.succeed("add-node", "--replica-of", str(port)) == f"{port + 2} replicates {port}\n"
    redis.RedisCluster("127.0.0.1", port).set("{3560}", 1)
    wait_until(lambda: nodes_of(command_line)[str(port + 2)]["link"] == "up", "the new replica's sync")


@pytest.mark.extended
def test_ack_warning_ends_once_every_shard_has_a_spare_replica(command_line: CommandLine) -> None:
    port = find_free_port_range(9)
    options = f"--port {port} --nodes 2 --redis-port {port + 8} --consistency acknowledged --detach"
    command_line.succeed("up", *options.split())
    primaries = [name for name, node in nodes_of(command_line).items() if node["role"] == "primary"]
    assert len(primaries) == 2
    for primary in primaries:
        assert "the only replica" in command_line.run("status").stdout
        command_line.succeed("add-node", "--replica-of", primary)
    wait_until(lambda: "the only replica" not in command_line.run("status").stdout, "the end of the warning")


@pytest.mark.extended("test_added_primary_and_replica_persist_across_a_cluster_restart")
def test_added_node_serves_after_a_supervisor_crash(up: Up, command_line: CommandLine) -> None:
    up(nodes=2, replicas=0)
    before = command_line.config
    command_line.succeed("add-node")
    (name,) = {plan.name for plan in command_line.config.nodes} - {plan.name for plan in before.nodes}
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach")
    assert nodes_of(command_line)[name]["state"] == "serving"


class Load:
    """Background clients that increment their own keys until stopped. No call may fail and no write be
    lost.
    """

    def __init__(self, port: int, *factories: Callable[[str, int], Any]) -> None:
        self._stop = threading.Event()
        self._port = port
        self._written: list[dict[str, int]] = [{} for _ in factories]
        self._factories = factories
        self._pool = ThreadPoolExecutor(len(factories))

    def __enter__(self) -> Self:
        self._workers = [
            self._pool.submit(
                self._work, f"worker-{number}", factory("127.0.0.1", self._port), self._written[number]
            )
            for number, factory in enumerate(self._factories)
        ]
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._pool.shutdown()

    def _work(self, name: str, client: Any, written: dict[str, int]) -> tuple[Any, dict[str, int]]:
        number = 0
        while not self._stop.wait(LOAD_PAUSE_S):
            number += 1
            key = f"{name}-{number % 5_000}"
            assert int(client.incr(key)) == written.get(key, 0) + 1
            written[key] = written.get(key, 0) + 1
        return client, written

    def check(self) -> int:
        """Stop the clients, check that no write was lost, and return the number of calls."""
        wait_until(
            lambda: sum(map(len, self._written)) > 1_000 or any(worker.done() for worker in self._workers),
            "writes to 1,000 keys",
        )
        self._stop.set()
        calls = 0
        for worker in self._workers:
            client, written = worker.result(WAIT_TIMEOUT_S)
            assert {key: int(client.get(key)) for key in written} == written
            calls += sum(written.values())
        return calls


@pytest.mark.extended
def test_scaling_from_three_to_five_primaries_and_back_under_load(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=6, replicas=1)
    redis_py = partial(redis.RedisCluster, decode_responses=True)
    with Load(port, redis_py, redis_py, Cluster, Cluster) as load:
        joined = json.loads(command_line.succeed("add-node", "--count", "2", "--json"))["joined"]
        moved = json.loads(command_line.succeed("rebalance", "--json"))["moved"]
        assert moved == SLOT_COUNT * 2 // 5
        nodes = nodes_of(command_line)
        shares = [slot_count(node) for node in nodes.values() if node["role"] == "primary"]
        assert (len(shares), max(shares) - min(shares)) == (5, 1)
        for primary in joined[:2]:
            command_line.succeed("remove-node", primary)
        assert load.check() > 1_000
    nodes = nodes_of(command_line)
    assert len(nodes) == 6
    assert sum(map(slot_count, nodes.values())) == SLOT_COUNT
    assert command_line.complete_status()["state"] == "ok"


@pytest.mark.extended
def test_interrupted_move_slots_is_consistent_and_resumable(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=0)
    client = Cluster("127.0.0.1", port)
    # Only the last slot to migrate has keys, and the paused target cannot receive them before the signal.
    tag = next(str(number) for number in itertools.count() if key_slot(b"%d" % number) == SLOT_COUNT // 2 - 1)
    for number in range(KEYS):
        client.set(f"{{{tag}}}{number}", "x" * VALUE_BYTES)
    target = redis.Redis(port=port + 1)
    assert target.client_pause(1_000 * COMMAND_TIMEOUT_S, all=False)
    args = [*pycluster(), "move-slots", "--dir", str(command_line.path), "0-8191", "--to", str(port + 1)]
    with subprocess.Popen(args, stderr=subprocess.PIPE, text=True) as command:
        wait_until(
            lambda: slot_count(nodes_of(command_line)[str(port)]) < SLOT_COUNT // 2,
            "the first batch of slots",
        )
        command.send_signal(signal.SIGINT)
        _, output = command.communicate(timeout=COMMAND_TIMEOUT_S)
    assert target.client_unpause()
    assert command.returncode == 130
    assert " slots; resume with `" in output
    report = command_line.complete_status()
    assert report["state"] == "ok"
    assert slot_count(report["nodes"][0]) > 0
    command_line.succeed("move-slots", "0-8191", "--to", str(port + 1))
    assert slot_count(nodes_of(command_line)[str(port)]) == 0
    assert client.dbsize() == KEYS


@pytest.fixture(scope="module")
def small_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    """Two primaries with one replica each, and a third without slots. Invalid input must not change them."""
    cli = CommandLine(tmp_path_factory.mktemp("small_cluster") / "data")
    port = find_free_port_range(8)
    cli.succeed("up", "--detach", "--nodes", "4", "--replicas", "1", "--port", str(port), "--save", "")
    cli.succeed("add-node", "--replicas", "0", "--port", str(port + 4))
    client = redis.Redis(port=port + 4)
    client.config_set("maxmemory", client.info("memory")["used_memory"] + 1_000)
    Cluster("127.0.0.1", port).mset({f"{{3560}}{number}": "x" * 1_000 for number in range(1_000)})
    yield cli
    cli.succeed("down")


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("add-node --replica-of 1", "no node '1' on this host"),
        ("add-node --replica-of {0} --replicas 1", "--replicas cannot be combined with --replica-of"),
        ("add-node --port {0} --replicas 0", "port {0} is in use; choose other ports with --port"),
        ("add-node --port {taken} --replicas 0", "port {taken} is in use; choose other ports with --port"),
        ("add-node --count 0", "--count"),
        ("remove-node 1", "no node '1' on this host"),
        ("remove-node {2}", "{2} is the only replica of {0}; add another with `add-node --replica-of {0}`"),
        ("move-slots 0-10 10 --to {1}", "slot 10 is specified more than once"),
        ("move-slots 16384 --to {1}", "slot 16384 is out of range"),
        ("move-slots 0 --to 1", "'1' is not a node that can own slots"),
        ("move-slots 0-8000 --to {4}", "would exceed its maxmemory by"),
        ("rebalance --weight {0}", "expected NODE=WEIGHT"),
        (
            "rebalance --weight {0}=0 --weight {1}=0 --weight {4}=0",
            "at least one --weight must be greater than 0",
        ),
        ("rebalance --by load", "the cluster is idle"),
    ],
)
def test_invalid_input_gives_a_one_line_error_and_changes_nothing(
    small_cluster: CommandLine, args: str, message: str
) -> None:
    before, ports = small_cluster.config, [plan.name for plan in small_cluster.config.nodes]
    slots = {name: node["slots"] for name, node in nodes_of(small_cluster).items()}
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        refused = small_cluster.run(*args.format(*ports, taken=taken).split())
    assert (refused.returncode, refused.stdout, len(refused.stderr.splitlines())) == (2, "", 1)
    assert message.format(*ports, taken=taken) in refused.stderr
    assert small_cluster.config == before
    assert {name: node["slots"] for name, node in nodes_of(small_cluster).items()} == slots


def test_last_primary_cannot_be_removed(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "", nodes=1)
    refused = command_line.run("remove-node", str(port))
    assert (refused.returncode, "is the last primary" in refused.stderr) == (2, True)
