"""Replication, MIGRATE and slot migration over TLS."""

import socket

import pytest
from replication.served_engine import HOST, INTERNAL_USER, SECRET, ServedEngine
from replication.servers import StartPeer, fill, run_writes, wait_in_sync
from replication.test_exports import MOVED, TAGS, assign_slots, bitmap, digests, encode_command
from support.certificates import Authority
from support.ports import free_port
from support.waiting import wait_until


def tls_options(authority: Authority, name: str) -> dict[str, str]:
    """Return the options for a server with a separate TLS port that also uses TLS for outgoing links."""
    files = {setting.replace("-", "_"): path for setting, path in authority.issue(name).items()}
    return {**files, "tls_port": str(free_port()), "tls_replication": "yes", "tls_cluster": "yes"}


@pytest.mark.extended
@pytest.mark.parametrize(("primary_kind", "replica_kind"), [("ours", "redis"), ("redis", "ours")])
def test_replication_and_migrate_work_over_tls(
    start: StartPeer, authority: Authority, primary_kind: str, replica_kind: str
) -> None:
    primary = start(primary_kind, **tls_options(authority, f"{primary_kind}-primary"))
    replica = start(replica_kind, **tls_options(authority, f"{replica_kind}-replica"))
    fill(primary)
    port = int(primary.options["tls_port"])
    replica.replicate_from(port)
    run_writes(primary)
    wait_in_sync(primary, replica)
    replica.promote()
    replica.client.set("moved", "x" * 1_000_000)
    replica.command("MIGRATE", HOST, port, "moved", 0, 30_000)
    assert (primary.client.strlen("moved"), replica.client.exists("moved")) == (1_000_000, 0)


def test_slot_migration_works_over_tls(authority: Authority) -> None:
    with (
        ServedEngine("a", **authority.issue("source")) as source,
        ServedEngine("b", **authority.issue("target")) as target,
    ):
        assign_slots(source, target, moved=False, importing=True)
        with source.client() as client, client.pipeline(transaction=False) as pipeline:
            for tag in TAGS:
                pipeline.set(f"{tag}short", tag)
                pipeline.set(f"{tag}long", tag * 50_000)
            pipeline.execute()
        expected = digests(source)
        link = source.call(lambda engine: engine.connect_tls(HOST))
        with socket.create_connection((HOST, target.port)) as connection:
            login = encode_command("AUTH", INTERNAL_USER, SECRET)
            connection.sendall(link.encrypt(login + encode_command("CLUSTER", "IMPORTLINK", "1")))
            replies = b""
            while replies.count(b"\n") < 2:
                data, records = link.decrypt(connection.recv(65_536))
                connection.sendall(records)
                replies += data
            assert replies == b"+OK\r\n" * 2
            slots = bitmap(MOVED)
            fd = connection.fileno()
            source.call(lambda engine: engine.attach_tls(fd, link))
            source.call(lambda engine: engine.export_slots(fd, slots=slots, received=b""))
        source.call(lambda engine: engine.pause_slots())

        def is_caught_up() -> bool:
            state = source.call(lambda engine: engine.export_state())
            assert state is not None
            assert state["problem"] is None
            return state["is_level"]

        wait_until(is_caught_up, "the target to catch up")
        assign_slots(source, target, moved=True, importing=False)
        source.call(lambda engine: engine.end_export())
        assert digests(target) == expected
