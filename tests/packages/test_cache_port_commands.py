"""A cache port splits set operations. It refuses what it cannot split, and reports the clients."""

import itertools
import json
import operator
import re
from functools import reduce

import pytest
import redis
from differential.wire import Wire
from packages.cache_port import REFUSED_COMMANDS
from proxy.clusters import connect
from support.waiting import wait_until

SETS = {"a": {1, 2, 3, 4}, "b": {2, 3, 5}, "c": {3, 4, 6}, "missing": set()}
OPERATIONS = {"sunion": operator.or_, "sinter": operator.and_, "sdiff": operator.sub}


@pytest.fixture
def client(cache_port):
    cache_port.cluster.flush()
    with connect(cache_port.port) as client:
        yield client


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("name", OPERATIONS)
def test_pipelined_set_operations_match_a_model(cache_port, client, name, protocol):
    for key in "abc":
        client.sadd(key, *SETS[key])
    with connect(cache_port.port, protocol=protocol) as other:
        for keys in itertools.chain(itertools.permutations(SETS, 2), ["abc", "aab"]):
            expected = {b"%d" % member for member in reduce(OPERATIONS[name], (SETS[key] for key in keys))}
            pipeline = other.pipeline(transaction=False).set("result", "replaced", ex=600)
            pipeline.execute_command(name.upper(), *keys)
            pipeline.execute_command(f"{name.upper()}STORE", "result", *keys).smembers("result").ttl("result")
            _, members, count, stored, ttl = pipeline.execute()
            assert (set(members), count, set(stored)) == (expected, len(expected), expected)
            assert ttl == (-1 if expected else -2)


def test_set_operation_with_a_wrong_type_stores_nothing(client):
    client.pipeline(transaction=False).sadd("a", 1).set("b", 1).set("result", "kept").execute()
    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        client.sunionstore("result", "a", "b")
    assert client.get("result") == b"kept"


@pytest.mark.parametrize("commands", REFUSED_COMMANDS)
def test_refusal_names_the_redis_port_and_is_counted(cache_port, client, commands):
    before = client.info("proxy")["proxy_refused_commands"]
    with Wire(cache_port.port) as wire:
        *_, reply = [wire.call(*command.encode().split()).raw for command in commands.split(", ")]
    assert re.match(rb"(\*2\r\n\+OK\r\n)?-(REFUSED|CROSSSLOT) ", reply)
    assert b"--redis-port" in reply
    assert b"proxy port" not in reply
    assert client.info("proxy")["proxy_refused_commands"] == before + 1


def test_refused_command_aborts_its_transaction(client):
    with pytest.raises(redis.ResponseError, match="--redis-port"):
        client.pipeline().set("a", 1).rename("a", "b").execute()
    assert client.dbsize() == 0


def test_other_errors_are_not_counted(client):
    before = client.info("proxy")["proxy_refused_commands"]
    for command in [
        "ONCE",
        "NOSUCH",
        "CLUSTER INFO",
        "GET",
        "EVAL error() 1 a",
        "SENTINEL MASTERS",
        "LATENCY LATEST",
    ]:
        with pytest.raises(redis.ResponseError):
            client.execute_command(*command.split())
    assert client.execute_command("CLIENT", "UNIXSOCKET") is None
    assert client.info("proxy")["proxy_refused_commands"] == before


@pytest.mark.parametrize("protocol", [2, 3])
def test_config_get_returns_the_number_of_the_cache_port(cache_port, protocol):
    with connect(cache_port.port, protocol=protocol) as client:
        assert client.config_get("port", "cluster-databases") == {
            "port": str(cache_port.port),
            "cluster-databases": "16",
        }


def test_select_names_the_option_that_adds_databases(client):
    with pytest.raises(redis.ResponseError, match="--cluster-databases 21"):
        client.select(20)


def test_status_and_doctor_report_a_client_that_keeps_being_refused(cache_port):
    for name in [*(f"visitor{number}" for number in range(40)), *["billing"] * 3]:
        with connect(cache_port.port, client_name=name) as client, pytest.raises(redis.RedisError):
            client.rename("a", "b")
    cli = cache_port.cluster.cli
    expected = re.compile(
        rf"cache port {cache_port.port}:? refuses commands that need --redis-port: RENAME from 127.0.0.1:\d+ "
        r"\(name billing, library redis-py, 3 times, last \d+ s ago\)"
    )

    def is_reported_by(command):
        words = " ".join(cli.run(command).stdout.split())
        assert "visitor" not in words
        return expected.search(words) is not None

    def remembered_clients():
        stats = json.loads(cli.run("status", "--json").stdout)["proxy_stats"]
        return stats.get(str(cache_port.port), {}).get("refused_clients", [])

    # These commands omit the stats of a proxy that is slow to reply.
    wait_until(lambda: is_reported_by("status"), "the line in status")
    wait_until(lambda: is_reported_by("doctor"), "the finding of doctor")
    wait_until(lambda: len(remembered_clients()) == 32, "a bounded list of clients")

    with connect(cache_port.port, client_name="worker") as client, pytest.raises(redis.RedisError):
        client.sadd("_kombu.binding.celery", "queue")
    expected = re.compile(r"SADD from \S+ \(name worker, library redis-py, once,")
    wait_until(lambda: is_reported_by("status"), "the report of a queue's first refusal")
