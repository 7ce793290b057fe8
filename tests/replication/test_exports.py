"""Slots migrate intact from one engine to another while clients write."""

import random
import socket
import threading
import time
from array import array
from collections.abc import Iterator

import pytest
import redis
from replication.served_engine import HOST, INTERNAL_USER, SECRET, ServedEngine
from support.waiting import wait_until

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.node._engine import Engine, EngineError, key_slot

TAGS = [f"{{{letter}}}" for letter in "abcdefghijklmnopqrstuvwxyz"]
MOVED = frozenset(key_slot(tag.encode()) for tag in TAGS)
ALL_SLOTS = frozenset(range(SLOT_COUNT))
SHORT_TTL_MS = 5


def bitmap(slots: frozenset[int]) -> bytes:
    """Encode slots as the bitmap that the engine expects."""
    return sum(1 << slot for slot in slots).to_bytes(SLOT_COUNT // 8, "little")


@pytest.fixture
def source() -> Iterator[ServedEngine]:
    with ServedEngine("a") as engine:
        yield engine


@pytest.fixture
def target() -> Iterator[ServedEngine]:
    with ServedEngine("b") as engine:
        yield engine


def assign_slots(source: ServedEngine, target: ServedEngine, *, moved: bool, importing: bool) -> None:
    """Set the slot owners on both engines. The target goes first because writes are paused on the source."""
    owners = array("H", (int(moved and slot in MOVED) for slot in range(SLOT_COUNT))).tobytes()
    endpoints = [(HOST, source.port), (HOST, target.port)]
    for index, node in ((1, target), (0, source)):
        importing_slots = MOVED if importing and node is target else frozenset()

        def set_topology(
            engine: Engine, index: int = index, importing_slots: frozenset[int] = importing_slots
        ) -> None:
            engine.set_topology(
                slot_owners=owners,
                endpoints=endpoints,
                mine=index,
                replica=False,
                down_reason=None,
                importing=bitmap(importing_slots),
            )

        node.call(set_topology)


def encode_command(*args: str) -> bytes:
    """Encode a command as RESP."""
    bulks = (f"${len(word)}\r\n{word}\r\n" for word in args)
    return f"*{len(args)}\r\n{''.join(bulks)}".encode()


def export(source: ServedEngine, target: ServedEngine) -> None:
    """Start exporting the slots to the target."""
    login = encode_command("AUTH", INTERNAL_USER, SECRET)
    with socket.create_connection((HOST, target.port)) as link, link.makefile("rb") as replies:
        link.sendall(login + encode_command("CLUSTER", "IMPORTLINK", "1"))
        assert [replies.readline(), replies.readline()] == [b"+OK\r\n"] * 2
        source.call(lambda engine: engine.export_slots(link.fileno(), slots=bitmap(MOVED), received=b""))


def random_write(client: redis.Redis, rng: random.Random) -> None:
    """Run one random write on a migrating slot."""
    tag, number = rng.choice(TAGS), rng.randrange(50)
    member, value = f"m{rng.randrange(30)}", "v" * rng.randrange(200)
    name = f"{tag}{number}"
    match rng.randrange(16):
        case 0:
            client.set(f"s{name}", value, px=rng.choice([None, SHORT_TTL_MS, 1_000_000]))
        case 1:
            client.append(f"s{name}", value)
        case 2:
            client.incrby(f"i{name}", number)
        case 3:
            client.rpush(f"l{name}", value, member)
        case 4:
            client.lpop(f"l{name}")
        case 5:
            client.sadd(f"u{name}", member, number)
        case 6:
            client.spop(f"u{name}")
        case 7:
            client.hset(f"h{name}", member, value)
        case 8:
            client.hincrby(f"h{name}", "count", 1)
        case 9:
            client.zadd(f"z{name}", {member: rng.random()})
        case 10:
            client.zpopmin(f"z{name}")
        case 11:
            client.xadd(f"x{name}", {member: value}, maxlen=20)
        case 12:
            with client.pipeline() as transaction:
                transaction.rename(f"l{name}", f"l{tag}other")
                transaction.sunionstore(f"u{name}", [f"u{tag}1", f"u{name}"])
                transaction.execute(raise_on_error=False)
        case 13:
            client.eval("server.call('INCR', KEYS[1]) server.call('DEL', KEYS[2])", 2, f"i{name}", f"s{name}")
        case 14:
            client.copy(f"h{name}", f"h{tag}copy", replace=True)
        case _:
            client.unlink(f"{rng.choice('siluhzx')}{name}")


class Writer(threading.Thread):
    """Writes to the source until it is redirected to the target."""

    def __init__(self, node: ServedEngine, seed: int) -> None:
        super().__init__(name=f"writer {seed}")
        self.node, self.seed = node, seed
        self.changes = 0
        self.final_error: Exception | None = None

    def run(self) -> None:
        rng = random.Random(self.seed)
        with self.node.client() as client:
            try:
                while True:
                    random_write(client, rng)
                    self.changes += 1
            except redis.RedisError as error:
                self.final_error = error


def digests(node: ServedEngine) -> dict[bytes, tuple[str, bool]]:
    """Return each key's value digest and whether it has a TTL."""
    with node.client() as client:
        keys = sorted(client.scan_iter(count=10_000))
        values = client.execute_command("DEBUG", "DIGEST-VALUE", *keys)
        return {key: (str(value), client.ttl(key) > 0) for key, value in zip(keys, values, strict=True)}


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(3))
def test_slots_migrate_intact_while_clients_write(
    source: ServedEngine, target: ServedEngine, seed: int
) -> None:
    assign_slots(source, target, moved=False, importing=True)
    with source.client() as client:
        rng = random.Random(seed)
        for _ in range(3_000):
            random_write(client, rng)
        client.sadd("u{a}large", *range(50_000))
    writers = [Writer(source, 100 * seed + index) for index in range(3)]
    for writer in writers:
        writer.start()
    wait_until(lambda: all(writer.changes for writer in writers), "a write by each client")
    export(source, target)

    def state() -> dict[str, object]:
        found = source.call(lambda engine: engine.export_state())
        assert found is not None
        assert found["problem"] is None
        return dict(found)

    wait_until(lambda: state()["keys_sent"] == state()["keys_total"], "all keys to be sent")
    source.call(lambda engine: engine.pause_slots())
    expired_s = time.time() + (SHORT_TTL_MS + 1) / 1_000
    wait_until(lambda: state()["is_level"] is True, "the target to catch up")
    wait_until(lambda: time.time() > expired_s, "the last short TTL to pass")
    expected = digests(source)
    assign_slots(source, target, moved=True, importing=False)
    for writer in writers:
        writer.join()
        assert isinstance(writer.final_error, redis.exceptions.MovedError)
    source.call(lambda engine: engine.end_export())
    assert digests(target) == expected
    wait_until(
        lambda: source.call(lambda engine: engine.count_keys_in_slot(key_slot(b"{a}"))) == 0,
        "the source to delete the migrated keys",
    )


def test_export_of_unowned_slots_or_a_malformed_bitmap_is_refused(
    source: ServedEngine, target: ServedEngine
) -> None:
    assign_slots(source, target, moved=True, importing=False)
    with pytest.raises(EngineError, match="does not serve slot"):
        source.call(lambda engine: engine.export_slots(0, slots=bitmap(ALL_SLOTS), received=b""))
    with pytest.raises(EngineError, match="2048 bytes, not 3"):
        source.call(lambda engine: engine.export_slots(0, slots=b"abc", received=b""))
    assert source.call(lambda engine: engine.export_state()) is None
