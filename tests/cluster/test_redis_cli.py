"""`redis-cli --cluster` against pycluster: checks, resharding under load, backup, import and node removal."""

import re
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
import valkey
from differential.server import start_redis
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.programs import require_program
from support.single_node import single_node_cluster
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

KEYS = 2_000


def manage(command: str, port: int, *options: str, succeeds: bool = True) -> str:
    """Run `redis-cli --cluster COMMAND 127.0.0.1:PORT ...` and return its output without colour codes."""
    done = subprocess.run(
        [require_program("redis-cli"), "--cluster", command, f"127.0.0.1:{port}", *options],
        input="yes\n" * 10,
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    output = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout + done.stderr)
    assert (done.returncode == 0) is succeeds, output
    return output


def call(port: int, *args: object) -> Any:
    """Send one command to one node."""
    with redis.Redis(port=port, decode_responses=True) as client:
        return client.execute_command(*args)


def slots(port: int) -> dict[int, int]:
    """Return the slot count of each primary by port, as reported by the node on `port`."""
    counts: dict[int, int] = {}
    for start, end, primary, *_ in call(port, "CLUSTER", "SLOTS"):
        counts[primary[1]] = counts.get(primary[1], 0) + end - start + 1
    return counts


def wait_for_same_map(ports: range) -> None:
    """Wait until these nodes have the same version of the cluster map.

    A node replies once it has applied a change itself, but redis-cli refuses to work unless all nodes agree.
    """
    wait_until(
        lambda: len({call(port, "CLUSTER INFO")["cluster_current_epoch"] for port in ports}) == 1,
        "every node to apply the cluster map",
    )


@contextmanager
def load(port: int) -> Iterator[dict[str, int]]:
    """Increment keys with our client, redis-py and valkey-py. Check that no call fails and no write is
    lost.
    """
    ours = Cluster("127.0.0.1", port, decode_responses=True)
    client_classes: list[Any] = [redis.RedisCluster, valkey.ValkeyCluster]
    others = [client_class(host="127.0.0.1", port=port) for client_class in client_classes]
    counts = {"ours": 0, "redis": 0, "valkey": 0}
    errors: list[BaseException] = []
    stop = threading.Event()

    def count(name: str, increment: Callable[[str], object]) -> None:
        try:
            while not stop.wait(LOAD_PAUSE_S):
                increment(f"{name}:{counts[name] % KEYS}")
                counts[name] += 1
        except BaseException as exc:
            errors.append(exc)

    clients = [
        threading.Thread(target=count, args=(name, client.incr))
        for name, client in zip(counts, [ours, *others], strict=True)
    ]
    with ours, others[0], others[1]:
        for client in clients:
            client.start()
        try:
            wait_until(lambda: bool(errors) or all(counts.values()), "the first write of every client")
            yield counts
        finally:
            stop.set()
            for client in clients:
                client.join()
        assert not errors, errors
        for name, total in counts.items():
            stored = ours.mget([f"{name}:{number}" for number in range(KEYS)])
            assert sum(int(value or 0) for value in stored) == total > 0


@pytest.fixture
def port(command_line: CommandLine) -> int:
    """The first port of a cluster of three primaries with one replica each, populated with keys."""
    port = find_free_port_range(6)
    command_line.succeed("up", "--detach", "--nodes", "6", "--replicas", "1", "--port", str(port))
    with Cluster("127.0.0.1", port) as client, client.pipeline() as pipeline:
        for number in range(KEYS):
            pipeline.set(f"key:{number}", number)
        pipeline.execute()
    return port


def node_id(port: int) -> str:
    """Return the id of the node on `port`."""
    return str(call(port, "CLUSTER", "MYID"))


def test_reshard_and_rebalance_work_under_load(port: int) -> None:
    assert "[OK] All 16384 slots covered." in manage("check", port)
    with load(port) as counts:
        moved = ("--cluster-from", node_id(port), "--cluster-to", node_id(port + 1))
        manage("reshard", port, *moved, "--cluster-slots", "60", "--cluster-yes", "--cluster-pipeline", "50")
        assert slots(port + 2)[port] == 5_461 - 60
        wait_for_same_map(range(port, port + 6))
        manage("rebalance", port, "--cluster-threshold", "1")
    wait_for_same_map(range(port, port + 6))
    assert max(slots(port + 3).values()) < 5_461 + 60
    report = manage("check", port + 5)
    assert "[OK] All nodes agree about slots configuration." in report
    assert "[OK] All 16384 slots covered." in report
    # On a busy machine, a client may not have written all of its keys.
    keys = KEYS + sum(min(count, KEYS) for count in counts.values())
    assert f"[OK] {keys} keys in 3 primaries" in report.replace("masters", "primaries")


def test_fix_repairs_open_and_unassigned_slots(port: int) -> None:
    source, target = (port, port + 1)
    slot = int(str(call(port, "CLUSTER", "KEYSLOT", "b")))
    call(source, "SET", "b", "1")
    call(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", node_id(source))
    call(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", node_id(target))
    call(source, "CLUSTER", "DELSLOTS", 0, 1, 2)
    assert "slots are open" in manage("check", port, succeeds=False)
    assert "Covering slot 0 with" in manage("fix", port)
    wait_for_same_map(range(port, port + 6))
    assert "[OK] All 16384 slots covered." in manage("check", port)
    assert sum(slots(port).values()) == 16_384
    with redis.RedisCluster(host="127.0.0.1", port=port) as client:
        assert client.get("b") == b"1"


def test_info_call_and_backup_work(port: int, tmp_path: Path) -> None:
    assert f"[OK] {KEYS} keys in 3 masters." in manage("info", port)
    assert manage("call", port, "dbsize").count(f"127.0.0.1:{port + 5}: ") == 1
    (tmp_path / "backup").mkdir()
    manage("backup", port, str(tmp_path / "backup"))
    assert len(list((tmp_path / "backup").glob("*.rdb"))) == 3


def test_import_copies_a_standalone_server(port: int, tmp_path: Path) -> None:
    with start_redis(tmp_path / "source") as source:
        for number in range(100):
            call(source.port, "SET", f"imported:{number}", number)
        manage("import", port, "--cluster-from", f"127.0.0.1:{source.port}", "--cluster-copy")
    with redis.RedisCluster(host="127.0.0.1", port=port) as client:
        assert [client.get(f"imported:{number}") for number in range(100)] == [b"%d" % n for n in range(100)]


def test_del_node_removes_a_replica_and_an_empty_primary(port: int) -> None:
    emptied, replica = node_id(port), node_id(port + 5)
    manage("del-node", port, replica)
    args = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 5_460, "NODE", node_id(port + 1))
    assert call(port, *args) in (True, "OK")
    wait_until(lambda: port not in slots(port + 1), "the migration of all slots")
    wait_for_same_map(range(port, port + 5))
    manage("del-node", port + 1, emptied)
    report = manage("check", port + 1)
    assert "[OK] All 16384 slots covered." in report
    assert f"[OK] {KEYS} keys in 2 masters." in report
    assert emptied not in report
    assert replica not in report


@pytest.mark.extended(
    "test_cluster_meet_joins_two_nodes_and_is_idempotent and "
    "test_del_node_removes_a_replica_and_an_empty_primary"
)
def test_create_and_add_node_work_on_separately_started_nodes(tmp_path: Path) -> None:
    first = find_free_port_range(8)
    ports = [first + index for index in range(4)]
    addresses = [f"127.0.0.1:{port}" for port in ports]
    with ExitStack() as nodes:
        for port in ports:
            nodes.enter_context(single_node_cluster(tmp_path, port, bus_port=port + len(ports)))
        assert "[OK] All 16384 slots covered." in manage("create", ports[0], *addresses[1:3])
        assert sorted(slots(ports[1]).values()) == [5_461, 5_461, 5_462]
        manage("add-node", ports[3], addresses[0])
        wait_until(lambda: len(slots(ports[3])) == 3, "the new node's discovery of the cluster")
        with redis.RedisCluster(host="127.0.0.1", port=ports[3], decode_responses=True) as client:
            assert client.mset_nonatomic({str(number): number for number in range(100)})
            assert client.get("42") == "42"
        wait_until(lambda: "4 masters" in manage("info", ports[2]), "the cluster's discovery of the new node")
