"""A cache port splits only batches, and checks all permissions before any part of a request runs."""

import itertools

import pytest
import redis
from differential.wire import Wire
from proxy.clusters import connect

from pycluster.supervisor.changes.checks.ports import find_free_port_range

USER_NUMBERS = itertools.count()


@pytest.fixture
def client(cache_port):
    cache_port.cluster.flush()
    with connect(cache_port.port) as client:
        yield client


@pytest.fixture
def user(client):
    """The name of a new user with all permissions, whose password is `secret`."""
    name = f"user{next(USER_NUMBERS)}"
    client.execute_command("ACL", "SETUSER", name, "on", ">secret", "~*", "&*", "+@all")
    yield name
    client.acl_deluser(name)


def send(wire, commands):
    """Pipeline the commands, which are separated by commas, and return their raw replies."""
    return [
        reply.raw for reply in wire.exchange([tuple(each.encode().split()) for each in commands.split(", ")])
    ]


@pytest.mark.parametrize(
    "commands",
    [
        "DECRBY a 1, INCRBY b 1",
        "SET a 1, INCR b",
        "INCR a, GET b",
        "LPUSH a 1, LTRIM a 0 9, DEL b",
        "HSET a field 1, HSET b field 1",
        "APPEND a x, MSET a 1 b 2",
        "SET a 1, SET b 1, PUBLISH changes a",
        "SET a 1, EVAL return 1 b",
        "SET a 1, JSON.SET b $.field 1",
    ],
)
def test_transaction_that_is_no_batch_is_refused_when_it_spans_slots(cache_port, client, commands):
    before = client.info("proxy")["proxy_refused_commands"]
    with Wire(cache_port.port) as wire:
        _, *accepted, refusal, later, executed = send(wire, f"MULTI, {commands}, INCR c, EXEC")
    assert {*accepted, later} == {b"+QUEUED\r\n"}
    assert refusal.startswith(b"-CROSSSLOT ")
    assert all(remedy in refusal for remedy in (b"transaction=False", b"hash tag", b"--redis-port"))
    assert executed.startswith(b"-EXECABORT ")
    assert client.dbsize() == 0
    assert client.info("proxy")["proxy_refused_commands"] == before + 1


def test_remedies_of_a_refused_transaction_work(client):
    assert client.pipeline(transaction=False).decr("a").incr("b").execute() == [-1, 1]
    assert client.pipeline().decr("{bank}a").incr("{bank}b").publish("changes", "a").execute() == [-1, 1, 0]


@pytest.mark.parametrize("commands", ["JSON.MSET a $ 1 b $ {bad", "MULTI, JSON.MSET a $ 1 b $ {bad, EXEC"])
def test_json_mset_across_slots_is_refused_and_writes_nothing(cache_port, client, commands):
    with Wire(cache_port.port) as wire:
        assert any(reply.startswith(b"-CROSSSLOT ") for reply in send(wire, commands))
        assert client.dbsize() == 0
        assert send(wire, "JSON.MSET {j}a $ 1 {j}b $ 2") == [b"+OK\r\n"]


def test_batch_is_split(client):
    client.hset("hash", "field", 1)
    batch = client.pipeline().mset({"a": 1, "b": 2}).expire("a", 600).psetex("c", 600_000, 3).persist("c")
    batch.set("b", 0, nx=True).ping().mget("a", "b", "c").hgetall("hash").getdel("a").unlink("b", "c", "hash")
    batch.execute_command("JSON.SET", "document", "$", "{}")
    *written, is_replaced, _, values, fields, value, count, _ = batch.execute()
    assert all(written)
    assert (is_replaced, values, fields, value, count) == (
        None,
        [b"1", b"2", b"3"],
        {b"field": b"1"},
        b"1",
        3,
    )
    assert client.keys() == [b"document"]


@pytest.mark.parametrize(
    ("rules", "commands"),
    [
        ("resetkeys ~a", "MSET a new b new"),
        ("resetkeys ~b", "DEL a b"),
        ("resetkeys ~a %R~b", "UNLINK a b"),
        ("resetkeys ~a (+@all ~b)", "MSET a new b new"),
        ("resetkeys ~a", "MULTI, DEL a, JSON.MSET document $ 1, EXEC"),
        ("-sunionstore", "SUNIONSTORE a missing absent"),
        ("resetkeys ~a", "MULTI, SET a new, SET b new, EXEC"),
        ("resetkeys ~a", "MULTI, DEL a, GET b, EXEC"),
        ("-expire", "MULTI, SET a new, EXPIRE b 600, EXEC"),
    ],
)
@pytest.mark.gate_cases("resetkeys ~a-MSET a new b new", "-expire-MULTI, SET a new, EXPIRE b 600, EXEC")
def test_denied_part_keeps_all_parts_from_running(cache_port, client, user, rules, commands):
    with Wire(cache_port.port) as wire:
        # The proxy learns that the user needs no checks, and must forget that when the user changes.
        assert not any(reply.startswith(b"-") for reply in send(wire, f"AUTH {user} secret, {commands}"))
        client.delete("document")
        client.mset({"a": "old", "b": "old"})
        client.execute_command("ACL", "SETUSER", user, *rules.split())
        *_, denial, pong = send(wire, f"{commands}, PING")
    assert denial.startswith(b"-EXECABORT " if commands.endswith("EXEC") else b"-NOPERM ")
    assert (b"NOPERM" in denial, pong) == (True, b"+PONG\r\n")
    assert (client.mget("a", "b"), client.ttl("b"), client.dbsize()) == ([b"old"] * 2, -1, 2)


def test_restricted_user_pipelines_permitted_and_denied_requests_in_order(cache_port, client, user):
    client.execute_command("ACL", "SETUSER", user, "resetkeys", "~shop:*")
    first, second, value = "shop:a", "shop:" + "b" * 200, "v" * 300_000
    with connect(cache_port.port, username=user, password="secret") as restricted:
        pipeline = restricted.pipeline(transaction=False).mset({first: 1, second: 2}).delete(first, "other")
        pipeline.incr(first).mset({first: 0, "x" * 200: 0}).mget(first, second).mset(
            {first: 3, second: value}
        )
        replies = pipeline.execute(raise_on_error=False)
        assert restricted.pipeline().get(second).delete(first, second).execute() == [value.encode(), 2]
    replies = ["denied" if isinstance(each, redis.exceptions.NoPermissionError) else each for each in replies]
    assert replies == [True, "denied", 2, "denied", [b"2", b"2"], True]


def test_user_with_all_keys_needs_no_further_checks(cache_port, client, user):
    def received_bytes():
        return cache_port.cluster.node_total("total_net_input_bytes")

    client.execute_command("ACL", "SETUSER", user, "-@dangerous")
    keys = ["a" * 100_000, "b" * 100_000]
    with connect(cache_port.port, username=user, password="secret") as application:
        application.delete("a", "b")
        before = received_bytes()
        assert application.delete(*keys) == 0
        assert 200_000 < received_bytes() - before < 400_000, "a check would send the keys again"


@pytest.mark.extended
def test_per_shard_option_splits_any_transaction_until_it_is_removed(cache_port, client, user):
    cli, port = cache_port.cluster.cli, find_free_port_range(1)
    cli.succeed("up", "--detach", "--cache-port", f"{port},transactions=per-shard")
    cli.succeed("up", "--detach", "--cache-port", str(port))
    with connect(port, username=user, password="secret") as other:
        assert other.pipeline().decr("a").incr("b").publish("changes", "a").execute() == [-1, 1, 0]
        assert other.execute_command("JSON.MSET", "{a}json", "$", 1, "{b}json", "$", 2)
        client.rpush("waiting", "job")
        with pytest.raises(redis.RedisError, match="takes elements from a list"):
            other.pipeline().lpop("waiting").sadd("running", "job").execute()
        client.execute_command("ACL", "SETUSER", user, "resetchannels")
        with pytest.raises(redis.RedisError, match="NOPERM"):
            other.pipeline().decr("a").incr("b").publish("changes", "a").execute()
    removal = f"--cache-port {port},transactions=batches"
    assert all(removal in " ".join(cli.run(command).stdout.split()) for command in ("status", "doctor"))
    cli.succeed("up", "--detach", *removal.split())
    assert removal not in " ".join(cli.run("status").stdout.split())
    with connect(port) as other, pytest.raises(redis.RedisError, match="transaction=False"):
        other.pipeline().decr("a").incr("b").execute()
    assert client.mget("a", "b") == [b"-1", b"1"]
    cli.succeed("up", "--detach", "--cache-port", f"{port}=0")
