"""A cluster at each limit of its topology is backed up and restored, and a change beyond it is refused."""

import hashlib
import re
import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import attrs
import pytest
import redis
from support.command_line import CommandLine
from support.limits import LIMITS
from unit.cluster.plans import node_id, planned_cluster_map

from pycluster.cluster.map.changes import AddHost, apply_changes
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.view import HOST_CHARS_MAX
from pycluster.cluster.wire import to_plain
from pycluster.runtime.frames import FRAME_BYTES_MAX, encode_frame
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.manifest import MANIFEST_NAME, Manifest

pytestmark = [pytest.mark.extended("each test starts its own cluster"), pytest.mark.timeout(300)]


@contextmanager
def running(path: Path, port: int, *options: str) -> Iterator[CommandLine]:
    with CommandLine(path) as command_line:
        command_line.succeed("up", "--detach", f"--port={port}", "--nodes=1", "--replicas=0", *options)
        yield command_line


def refusal(command_line: CommandLine, *args: str) -> str:
    """Run a command that must be refused without changing the configuration, and return its error."""
    before = command_line.directory.load_config()
    result = command_line.run(*args)
    assert result.returncode == 2, result.stdout + result.stderr
    assert command_line.directory.load_config() == before
    return result.stderr


def test_most_ports_are_restored_into_a_new_cluster(tmp_path: Path) -> None:
    count, backup = LIMITS["Client ports"], str(tmp_path / "backup")
    first = find_free_port_range(2 * count + 3)
    extra, *ports = range(first + count + 2, first + 2 * count + 3)
    with running(tmp_path / "old", first, *(f"--redis-port={port}" for port in ports)) as command_line:
        assert f"at most {count} client ports" in refusal(command_line, "up", f"--cache-port={extra}")
        for port in ports:
            with redis.Redis(port=port) as client:
                client.set("port", port)
        command_line.succeed("backup", backup)
    with running(tmp_path / "new", first) as command_line:
        command_line.succeed("restore", backup, "--settings")
        for port in ports:
            with redis.Redis(port=port) as client:
                assert client.get("port") == b"%d" % port


def test_host_with_longest_names_and_most_addresses_is_restored(tmp_path: Path) -> None:
    port, backup, zone = find_free_port_range(1), str(tmp_path / "backup"), "z" * LIMITS["Zone name"]
    *addresses, extra = (f"127.0.0.{number + 1}" for number in range(LIMITS["Bind addresses"] + 1))
    options = ("--zone", zone, "--bind", " ".join(addresses))
    with tempfile.TemporaryDirectory() as folder:
        error = refusal(CommandLine(Path(folder, "d" * LIMITS["Socket path"])), "up", "--detach")
        [path_bytes] = map(int, re.findall(r"path of at most (\d+) bytes", error))
        path = Path(f"{folder}/".ljust(path_bytes, "d"))
        assert "too long" in refusal(CommandLine(Path(f"{path}d")), "up", "--detach")
        assert not any(Path(folder).iterdir())
        with running(path, port, *options) as command_line, redis.Redis(addresses[-1], port) as client:
            assert f"at most {len(zone)} " in refusal(command_line, "up", "--zone", f"{zone}z")
            error = refusal(command_line, "up", "--bind", " ".join([*addresses, extra]))
            assert f"{len(addresses)} addresses" in error
            client.set("key", "value")
            command_line.succeed("backup", backup)
            client.flushall()
            command_line.succeed("restore", backup)
            assert client.get("key") == b"value"


def test_keys_in_many_databases_are_restored(tmp_path: Path) -> None:
    count, backup = LIMITS["Databases"], str(tmp_path / "backup")
    # More databases than a node accepts connections.
    databases, settings = [*range(1_000), count - 1], {"databases": str(count), "maxclients": "200"}
    with (
        LocalCluster(nodes=1, replicas=0, plain_port=0, settings=settings) as cluster,
        redis.Redis.from_url(cluster.plain_url, single_connection_client=True) as client,
    ):
        command_line = CommandLine(cluster.directory)
        assert re.search(f"databases.*{count}", refusal(command_line, "up", f"--databases={count + 1}"))
        for database in databases:
            client.select(database)
            client.set("database", database)
        command_line.succeed("backup", backup)
        client.flushall()
        [port] = command_line.config.plain_ports
        command_line.succeed("restore", backup, f"--only={port}", "--to", cluster.plain_url)
        for database in databases:
            client.select(database)
            assert client.get("database") == b"%d" % database


def test_longest_memcached_key_is_restored(tmp_path: Path) -> None:
    key, backup = b"k" * LIMITS["Memcached key"], str(tmp_path / "backup")
    with LocalCluster(nodes=1, replicas=0, memcached_port=0) as cluster:

        def reply(request: bytes) -> bytes:
            with socket.create_connection(cluster.memcached_address) as sock, sock.makefile("rb") as replies:
                sock.sendall(request)
                return replies.readline()

        # The wording is memcached's.
        assert reply(b"set %bk 7 0 1\r\nv\r\n" % key) == b"CLIENT_ERROR bad command line format\r\n"
        assert reply(b"set %b 7 0 1\r\nv\r\n" % key) == b"STORED\r\n"
        CommandLine(cluster.directory).succeed("backup", backup)
        assert reply(b"delete %b\r\n" % key) == b"DELETED\r\n"
        assert "1 key restored" in CommandLine(cluster.directory).succeed("restore", backup)
        assert reply(b"get %b\r\n" % key) == b"VALUE %b 7 1\r\n" % key


def test_backup_of_the_largest_map_is_restored(tmp_path: Path) -> None:
    """One machine cannot run this cluster, so the test builds its map and splits a backup by its slots."""
    nodes_count, hosts_count = LIMITS["Nodes"], LIMITS["Hosts"]
    address, zone = "h" * HOST_CHARS_MAX, "z" * LIMITS["Zone name"]
    *hosts, extra_host = (
        AddHost(host=HostRecord(host_id=node_id(10**6 + number), bus_host=address, zone=zone))
        for number in range(hosts_count)
    )
    cluster_map, refused = apply_changes(planned_cluster_map(nodes_count, 0), hosts)
    assert (len(cluster_map.hosts), refused) == (hosts_count, [])
    assert len(encode_frame(to_plain(cluster_map))) < FRAME_BYTES_MAX / 2
    extra_node = AddMember(member=attrs.evolve(cluster_map.members[0], node_id=node_id(nodes_count)))
    for change, error in ((extra_host, f"{hosts_count} hosts"), (extra_node, f"{nodes_count} nodes")):
        same, [(_change, reason)] = apply_changes(cluster_map, [change])
        assert same is cluster_map
        assert f"at most {error}" in reason

    values, backup = {f"key:{number}": b"%d" % number for number in range(500)}, tmp_path / "backup"
    with LocalCluster(nodes=1, replicas=0) as cluster, redis.RedisCluster(*cluster.address) as client:
        command_line = CommandLine(cluster.directory)
        error = refusal(command_line, "add-node", f"--count={nodes_count}")
        assert f"at most {nodes_count} nodes" in error
        client.mset_nonatomic(values)
        command_line.succeed("backup", str(backup))
        _split_backup(backup, [" ".join(map(str, shard.slots)) for shard in cluster_map.shards])
        client.flushall()
        assert f"{len(values)} keys restored" in command_line.succeed("restore", str(backup))
        assert client.mget_nonatomic([*values]) == [*values.values()]


def _split_backup(folder: Path, slot_ranges: list[str]) -> None:
    """Replace the single RDB file of a backup with one for each slot range."""
    manifest = Manifest.from_bytes((folder / MANIFEST_NAME).read_bytes())
    [data] = manifest.data
    [part] = data.parts
    parts = tuple(attrs.evolve(part, file=f"shard-{slots}.rdb", slots=slots, keys=1) for slots in slot_ranges)
    files = dict.fromkeys((each.file for each in parts), (folder / part.file).read_bytes())
    files[MANIFEST_NAME] = attrs.evolve(manifest, data=(attrs.evolve(data, parts=parts),)).to_bytes()
    for name, content in files.items():
        (folder / name).write_bytes(content)
    sums = (f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items())
    (folder / "SHA256SUMS").write_text("".join(sums))
