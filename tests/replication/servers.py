"""pycluster, Valkey and Redis servers that replicate from each other."""

import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import attrs
import redis
from differential import server as processes
from support.programs import require_program
from support.redis88 import redis_88_program
from support.waiting import wait_until

DEBUG = {"enable_debug_command": "yes"}


@attrs.define
class Peer:
    """A running server and a client for it."""

    process: processes.Server
    client: redis.Redis
    kind: str
    folder: Path
    options: dict[str, str]

    @property
    def port(self) -> int:
        """The listening port."""
        return self.process.port

    @property
    def info(self) -> dict[str, Any]:
        """The fields of `INFO replication`."""
        info: dict[str, Any] = self.client.info("replication")
        return info

    @property
    def is_linked(self) -> bool:
        """Whether the server is a replica whose link to its primary is up."""
        return self.info.get("master_link_status") == "up"

    def command(self, *args: str | bytes | int) -> Any:
        """Run a command."""
        return run(self.client, *args)

    def replicate_from(self, port: int) -> None:
        """Replicate from the server at `port`, and wait until the link is up."""
        self.command("REPLICAOF", "127.0.0.1", port)
        self.wait_linked()

    def wait_linked(self) -> None:
        """Wait until the link to the primary is up."""
        wait_until(lambda: self.is_linked, f"the replication link of {self.process.name}")

    def promote(self) -> None:
        """Promote the server with `REPLICAOF NO ONE`."""
        self.command("REPLICAOF", "NO", "ONE")

    def kill(self) -> None:
        """Kill the server with SIGKILL."""
        self.process.process.send_signal(signal.SIGKILL)
        self.process.process.wait()

    def restart(self) -> None:
        """Stop the server if it is running, and restart it from its files on a new port."""
        self.process.stop()
        self.client.close()
        restarted = start(self.kind, self.folder, **self.options)
        self.process, self.client = restarted.process, restarted.client


def start(kind: str, folder: Path, **options: str) -> Peer:
    """Start an `ours`, `valkey`, `redis` or `redis 8.8` server. Skip the test if it is not installed."""
    options = DEBUG | options
    match kind:
        case "ours":
            process = processes.start_subject(folder, **options)
        case "valkey":
            process = processes.start_oracle(folder, repl_diskless_sync_delay="0", **options)
        case "redis 8.8":
            program = redis_88_program()
            process = processes.start_redis(folder, program, repl_diskless_sync_delay="0", **options)
        case _:
            require_program("redis-server")
            process = processes.start_redis(folder, repl_diskless_sync_delay="0", **options)
    client = redis.Redis(port=process.port, decode_responses=True, socket_timeout=30)
    return Peer(process, client, kind, folder, options)


StartPeer = Callable[..., Peer]


def run(client: redis.Redis, *args: str | bytes | int) -> Any:
    """Run a command for which redis-py has no method."""
    return client.execute_command(*args)


def wait_in_sync(primary: Peer, *replicas: Peer) -> None:
    """Wait until the replicas reach the primary's offset, and assert that their data is identical."""

    def reached() -> bool:
        offset = primary.info["master_repl_offset"]
        return all(replica.is_linked and replica.info["master_repl_offset"] >= offset for replica in replicas)

    wait_until(reached, "the replicas to catch up")
    for replica in replicas:
        assert contents(replica) == contents(primary)


def wait_acknowledged(primary: Peer, replica_count: int) -> None:
    """Wait until the replicas have acknowledged the complete replication stream.

    Until then the primary may append `REPLCONF GETACK` at any time, which advances its offset.
    """

    def is_acknowledged() -> bool:
        info = primary.info
        offsets = [info[f"slave{index}"]["offset"] for index in range(info["connected_slaves"])]
        return offsets == [info["master_repl_offset"]] * replica_count

    wait_until(is_acknowledged, "the replicas' acknowledgements")


def contents(peer: Peer) -> dict[int, str]:
    """Return each key's `DEBUG DIGEST-VALUE` and expiry time, by database.

    `DEBUG DIGEST` would be simpler, but it does not show which key differs.
    """
    found: dict[int, str] = {}
    for name, counts in sorted(peer.client.info("keyspace").items()):
        db = int(name.removeprefix("db"))
        with redis.Redis(port=peer.port, db=db, decode_responses=False, socket_timeout=30) as client:
            keys = sorted(client.scan_iter(count=1_000))
            digests = run(client, "DEBUG", "DIGEST-VALUE", *keys) if keys else []
            with client.pipeline(transaction=False) as pipe:
                for key in keys if counts["expires"] else ():
                    pipe.pexpiretime(key)
                expiry_times = pipe.execute()
        found[db] = repr((list(zip(keys, digests, strict=True)), expiry_times))
    return found


def fill(peer: Peer, count: int = 200) -> None:
    """Write small and large keys of every type to three databases, some with a TTL."""
    for db in (0, 3, 9):
        with redis.Redis(port=peer.port, db=db) as client, client.pipeline(transaction=False) as pipe:
            for number in range(count):
                pipe.set(f"s:{number}", f"value {number}" * (number % 7))
                pipe.set(f"i:{number}", number)
                pipe.set(f"e:{number}", number, px=3_600_000 + number)
                pipe.rpush(f"l:{number % 10}", number, "x" * number)
                pipe.sadd(f"u:{number % 10}", number, f"m{number}")
                pipe.sadd("integers", number)
                pipe.hset(f"h:{number % 10}", f"f{number}", "v" * number)
                pipe.zadd(f"z:{number % 10}", {f"m{number}": number / 8})
                pipe.xadd(f"x:{number % 10}", {"field": number})
            pipe.set("big", b"\x00\xff" * 300_000)
            pipe.xgroup_create("x:1", "readers", id="0")
            pipe.xreadgroup("readers", "me", {"x:1": ">"}, count=3)
            pipe.execute()


def run_writes(peer: Peer, rounds: int = 3) -> None:
    """Run varied writes. Some are replicated verbatim, and others are rewritten for replication."""
    client = peer.client
    for number in range(rounds):
        client.incrbyfloat("float", 0.1)
        client.set("k", number, ex=1_000)
        client.expire("s:1", 5_000 + number)
        client.spop("u:3")
        client.getex("i:1", px=7_000_000)
        client.xadd("x:2", {"a": number})
        client.lmove("l:1", "l:2")
        client.hincrby("h:counter", "n", 3)
        client.zpopmin("z:4")
        with client.pipeline(transaction=True) as pipe:
            pipe.set("m1", number)
            pipe.incr("m2")
            pipe.delete("s:2")
            pipe.execute()
        client.append("big", "tail")
        client.set("soon", "gone", px=1)
        peer.command("SELECT", 3 * (number % 2))
        client.rpush("list-in-some-db", number)
    peer.command("SELECT", 0)
