"""Commands get the same replies from a proxy port as from a standalone Valkey."""

import hashlib
from collections.abc import Iterator

import pytest
from differential import function_cases, script_cases, test_blocking, test_connection, test_transactions
from differential.conversations import check_conversation
from differential.examples import example_settings
from differential.pair import Pair
from differential.sequences import GROUPS, sequences
from differential.server import Server
from differential.wire import Argv, Wire, encode
from hypothesis import given
from hypothesis import strategies as st
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.comparison import (
    commands,
    conversation_with_hash_tags,
    proxy_pair,
    wait_for_blocked_count,
    with_hash_tags,
    without_cross_slot_commands,
)
from support.shrinking import ShrinkingLimit
from support.waiting import wait_until

both_protocols = pytest.mark.parametrize("resp", [2, 3])

MANY_KEYS = [b"key:%d" % number for number in range(300)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=3, has_plain_port=True) as running:
        yield running


@pytest.fixture(scope="module")
def pair(cluster: ProxiedCluster, valkey: Server) -> Pair:
    return proxy_pair(cluster, cluster.port, valkey)


@pytest.fixture(scope="module")
def per_shard_pair(cluster: ProxiedCluster, valkey: Server) -> Pair:
    return proxy_pair(cluster, cluster.per_shard_port, valkey)


@pytest.fixture(scope="module")
def single_shard_pair(cluster: ProxiedCluster, valkey: Server) -> Pair:
    return proxy_pair(cluster, cluster.single_shard_port, valkey)


@pytest.fixture(params=["pair", "single_shard_pair"], ids=["cluster", "plain port"])
def any_pair(request: pytest.FixtureRequest) -> Pair:
    """The proxy port of the cluster, and then the proxy port of the plain port's shard."""
    selected: Pair = request.getfixturevalue(request.param)
    return selected


@pytest.fixture
def wire(pair: Pair) -> Iterator[Wire]:
    """A connection to the flushed cluster."""
    pair.reset()
    with pair.subject.connect() as connection:
        yield connection


def raw_replies(wire: Wire, *lines: str) -> list[bytes]:
    return [reply.raw for reply in wire.exchange(commands(*lines))]


# Generated commands.

NOT_COMPARED = frozenset(
    {
        # A cluster cannot swap databases atomically.
        "SWAPDB",
        # The proxy refuses these commands.
        *("CLIENT KILL", "CLIENT PAUSE", "CLIENT UNPAUSE", "CLIENT TRACKING", "CLIENT TRACKINGINFO"),
        *("CLIENT CACHING", "CLIENT GETREDIR", "CLIENT REPLY", "CLIENT NO-TOUCH", "CLIENT UNBLOCK"),
        *("CLIENT IMPORT-SOURCE", "FUNCTION STATS"),
        # The proxy reports fewer fields.
        *("CLIENT INFO", "CLIENT LIST"),
        # The proxy accepts these commands and ignores them.
        *("READONLY", "READWRITE", "CLIENT NO-EVICT"),
    }
)
GENERATED = frozenset(name for group in GROUPS.values() for name in group) - NOT_COMPARED
KEYSPACE_GROUPS = [name for name in GROUPS if name not in ("acl", "server", "sort", "transaction", "pubsub")]


@pytest.mark.gate_cases("string", "hash", "generic", "scripting")
@pytest.mark.parametrize("group", KEYSPACE_GROUPS)
def test_generated_sequences_match_valkey(pair: Pair, group: str) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(30)
    @given(sequence=sequences(group, GENERATED), resp=st.sampled_from([2, 3]), is_tagged=st.booleans())
    def check(sequence: list[Argv], resp: int, is_tagged: bool) -> None:
        if is_tagged:
            sequence = with_hash_tags(pair.oracle, sequence)
        sequence = without_cross_slot_commands(pair.oracle, sequence)
        shrinking.run((tuple(sequence), resp), lambda: pair.check(sequence, resp=resp))

    check()


@pytest.mark.extended("test_generated_per_shard_transactions_match_valkey")
def test_generated_transactions_on_one_slot_match_valkey(pair: Pair) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(60)
    @given(sequence=sequences("transaction", GENERATED), resp=st.sampled_from([2, 3]))
    def check(sequence: list[Argv], resp: int) -> None:
        sequence = without_cross_slot_commands(pair.oracle, with_hash_tags(pair.oracle, sequence))
        shrinking.run((tuple(sequence), resp), lambda: pair.check(sequence, resp=resp))

    check()


@pytest.mark.extended
def test_generated_per_shard_transactions_match_valkey(per_shard_pair: Pair) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(60)
    @given(sequence=sequences("transaction", GENERATED - {"WATCH"}), resp=st.sampled_from([2, 3]))
    def check(sequence: list[Argv], resp: int) -> None:
        sequence = without_cross_slot_commands(per_shard_pair.oracle, sequence)
        shrinking.run((tuple(sequence), resp), lambda: per_shard_pair.check(sequence, resp=resp))

    check()


@pytest.mark.gate_cases("generic", "transaction")
@pytest.mark.parametrize("group", ["generic", "list", "set", "sort", "transaction"])
def test_proxy_of_a_plain_port_needs_no_hash_tags(single_shard_pair: Pair, group: str) -> None:
    shrinking = ShrinkingLimit()

    @example_settings(30)
    @given(sequence=sequences(group, GENERATED | {"SWAPDB"}), resp=st.sampled_from([2, 3]))
    def check(sequence: list[Argv], resp: int) -> None:
        shrinking.run((tuple(sequence), resp), lambda: single_shard_pair.check(sequence, resp=resp))

    check()


# Commands that are split by slot, and commands that cover all shards.


def mset(keys: list[bytes]) -> Argv:
    return (b"MSET", *(part for key in keys for part in (key, b"value of " + key)))


@both_protocols
def test_multi_key_commands_are_split_by_slot(pair: Pair, resp: int) -> None:
    repeated = MANY_KEYS[:20] * 3
    pair.check(
        [
            mset(MANY_KEYS[::2]),
            *commands("RPUSH key:1 element", "MSET a 1 b 2 a 3", "MSET a 1 b", "MGET a b a", "MGET"),
            *((name, *keys) for name in (b"MGET", b"EXISTS", b"TOUCH") for keys in (MANY_KEYS, repeated)),
            (b"DEL", *repeated),
            (b"UNLINK", *MANY_KEYS[100:]),
            (b"MGET", *reversed(MANY_KEYS)),
        ],
        resp=resp,
    )


def test_json_commands_with_several_keys_are_split_by_slot(wire: Wire) -> None:
    replies = raw_replies(
        wire,
        *("JSON.MSET a $ [1] b $ [2] a $[0] 3", "JSON.MGET b missing a [0]", "JSON.MSET a $ 1 b $"),
    )
    assert replies[:2] == [b"+OK\r\n", b"*3\r\n$1\r\n2\r\n$-1\r\n$1\r\n3\r\n"]
    assert replies[2].startswith(b"-ERR wrong number of arguments")


@both_protocols
def test_keyspace_commands_cover_all_shards(any_pair: Pair, resp: int) -> None:
    queries = commands(
        *("DBSIZE", "KEYS *", "KEYS key:1?", "RANDOMKEY", "SCAN 0", "SCAN 0 COUNT 1", "SCAN 0 COUNT 1000"),
        *("SCAN 0 MATCH key:2*", "SCAN 0 MATCH {b}*", "SCAN 0 TYPE list", "SCAN 0 COUNT 0", "SCAN x"),
    )
    fill = [mset(MANY_KEYS), *commands("RPUSH {b}list 1", "SELECT 1", "MSET a 1 b 2 c 3")]
    any_pair.check(
        [
            *(*fill, *queries, (b"FLUSHDB",), *queries, (b"SELECT", b"0"), *queries),
            *(*fill, *commands("FLUSHALL junk", "FLUSHALL ASYNC", "DBSIZE", "SELECT 0"), *queries),
        ],
        resp=resp,
    )


def test_randomkey_finds_the_only_key_on_any_shard(cluster: ProxiedCluster, wire: Wire) -> None:
    for key in cluster.key_per_shard("only"):
        replies = wire.exchange(commands(f"SET {key} v", *["RANDOMKEY"] * 10, f"DEL {key}"))
        assert [reply.text for reply in replies[1:-1]] == [key.encode()] * 10


def test_fan_out_commands_are_ordered_within_a_pipeline(pair: Pair) -> None:
    steps = [((b"SET", key, b"v"), (b"DBSIZE",), (b"GET", key)) for key in MANY_KEYS[:50]]
    pair.check([argv for step in steps for argv in step] + [(b"FLUSHALL",), mset(MANY_KEYS), (b"DBSIZE",)])


def test_scan_cursor_is_a_64_bit_integer_that_works_on_any_connection(
    cluster: ProxiedCluster, wire: Wire
) -> None:
    wire.call(*mset(MANY_KEYS))
    cursor, found = 0, set()
    while True:
        with connect(cluster.port) as client:
            cursor, keys = client.scan(cursor, count=30)
        assert 0 <= cursor < 1 << 64
        found.update(keys)
        if cursor == 0:
            break
    assert found == set(MANY_KEYS)


def test_wait_without_replicas_matches_valkey(pair: Pair) -> None:
    pair.check([mset(MANY_KEYS), *commands("WAIT 0 0", "WAIT 1 10", "GET key:1")])


def test_info_describes_one_standalone_server(cluster: ProxiedCluster, wire: Wire) -> None:
    wire.exchange([mset(MANY_KEYS), *commands("EXPIRE key:1 1000", "SELECT 2", "MSET a 1 b 2")])
    with connect(cluster.port) as client:
        before = client.info()
        client.mget([*MANY_KEYS, "missing"])
        info = client.info()
    assert (info["redis_mode"], info["cluster_enabled"], info["role"]) == ("standalone", 0, "master")
    assert (info["db0"]["keys"], info["db0"]["expires"], info["db2"]["keys"]) == (len(MANY_KEYS), 1, 2)
    assert info["keyspace_hits"] - before["keyspace_hits"] == len(MANY_KEYS)
    assert info["keyspace_misses"] - before["keyspace_misses"] == 1
    assert info["proxy_requests"] > before["proxy_requests"]
    assert info["tcp_port"] == cluster.port


@pytest.mark.parametrize(
    "line",
    [
        *("RENAME a b", "MSETNX a 1 b 2", "SUNION a b", "LMOVE a b LEFT LEFT", "BLPOP a b 0", "WATCH a b"),
        *("ZUNIONSTORE a 1 b", "XREAD STREAMS a b 0 0", "EVAL return_1 2 a b", "COPY a b", "PFCOUNT a b"),
    ],
)
def test_atomic_cross_slot_command_is_refused_with_a_remedy(wire: Wire, line: str) -> None:
    refused, size = raw_replies(wire, line, "DBSIZE")
    assert refused.startswith(b"-CROSSSLOT ")
    assert b"hash tag" in refused
    assert size == b":0\r\n"


# Transactions.

UNSUPPORTED_TRANSACTIONS = {
    # These conversations reconfigure or pause the server.
    *("out of memory", "paused"),
    # These conversations use SELECT or CLIENT inside MULTI.
    *("null replies inside MULTI", "runtime errors inside MULTI", "commands not allowed inside MULTI"),
    # SELECT after WATCH makes EXEC fail.
    "watch of a key in another database",
}


@both_protocols
@pytest.mark.parametrize("name", sorted(test_transactions.CONVERSATIONS.keys() - UNSUPPORTED_TRANSACTIONS))
def test_transactions_match_valkey(pair: Pair, name: str, resp: int) -> None:
    lines = conversation_with_hash_tags(pair.oracle, test_transactions.CONVERSATIONS[name])
    check_conversation(pair, lines, resp=resp)


@pytest.mark.parametrize("change", ["SET k 2", "GET k", "MSET j 1 k 1", "DEL j k", "DEL j", "FLUSHALL"])
def test_watch_detects_changes_by_other_clients(any_pair: Pair, change: str) -> None:
    transaction = ["a: MULTI", "a: INCR k", "a: EXEC"]
    lines = ["b: SET k 1", "a: WATCH k", "a: GET k", "a: GET j", f"b: {change}", *transaction, *transaction]
    check_conversation(any_pair, lines)


def test_select_after_watch_fails_the_transaction(wire: Wire) -> None:
    *_, executed, size = raw_replies(wire, "WATCH k", "SELECT 1", "MULTI", "SET k 1", "EXEC", "DBSIZE")
    assert (executed, size) == (b"*-1\r\n", b":0\r\n")


def test_cross_slot_transaction_is_refused_and_changes_nothing(wire: Wire) -> None:
    *transaction, size = raw_replies(wire, "MULTI", "SET a 1", "SET b 2", "EXEC", "DBSIZE")
    assert transaction[-1].startswith(b"-")
    assert any(
        reply.startswith(b"-CROSSSLOT ") and b"--redis-port" in reply and b"--cache-port" in reply
        for reply in transaction
    )
    assert size == b":0\r\n"


@both_protocols
def test_per_shard_transaction_returns_replies_in_command_order(per_shard_pair: Pair, resp: int) -> None:
    expirations = [(b"EXPIREAT", key, b"4102444800") for key in MANY_KEYS]
    per_shard_pair.check(
        [
            *((b"MULTI",), mset(MANY_KEYS), *expirations, (b"MGET", *MANY_KEYS)),
            *commands("INCR key:1", "PING", "DEL key:1 key:2 none", "INCR key:1", "ECHO x", "EXEC"),
            *commands("MULTI", "SET a 1", "SET b 1", "NOSUCH", "EXEC"),
            *commands("MULTI", "SET a 1", "SET b", "SET c 1", "EXEC"),
            *commands("MULTI", "SET a 1", "SET b 1", "DISCARD"),
        ],
        resp=resp,
    )


def test_watched_transaction_is_never_split(per_shard_pair: Pair) -> None:
    per_shard_pair.reset()
    with per_shard_pair.subject.connect() as wire:
        *transaction, size = raw_replies(wire, "WATCH a", "MULTI", "SET a 1", "SET b 2", "EXEC", "DBSIZE")
    assert any(reply.startswith(b"-CROSSSLOT ") for reply in transaction)
    assert size == b":0\r\n"


@pytest.mark.parametrize(
    "line", ["FLUSHALL", "DBSIZE", "KEYS *", "SCAN 0", "SELECT 1", "SUBSCRIBE news", "CLIENT GETNAME"]
)
def test_command_that_cannot_be_atomic_aborts_the_transaction(wire: Wire, line: str) -> None:
    *_, refused, executed, value = raw_replies(wire, "SET a 1", "MULTI", "INCR a", line, "EXEC", "GET a")
    assert refused.startswith(b"-ERR ")
    assert executed.startswith(b"-EXECABORT ")
    assert value == b"$1\r\n1\r\n"


# Scripts and functions.


@both_protocols
def test_script_results_and_errors_match_valkey(pair: Pair, resp: int) -> None:
    texts = [*script_cases.VALUES, *script_cases.ERRORS]
    pair.check([(b"EVAL", text.encode(), b"1", b"key", b"argument") for text in texts], resp=resp)


@pytest.mark.parametrize("load", [(b"SCRIPT", b"LOAD"), (b"EVAL",)], ids=["SCRIPT LOAD", "EVAL"])
def test_loaded_script_runs_on_every_shard(cluster: ProxiedCluster, pair: Pair, load: Argv) -> None:
    script = b"return redis.call('INCR', KEYS[1])"
    digest = hashlib.sha1(script).hexdigest().encode()
    calls: list[Argv] = [(b"EVALSHA", digest, b"1", key.encode()) for key in cluster.key_per_shard("k")]
    calls += [(b"SCRIPT", b"EXISTS", digest, b"0" * 40)]
    loading = (*load, script, b"1", b"key") if load == (b"EVAL",) else (*load, script)
    pair.check([*calls, loading, *calls, (b"SCRIPT", b"FLUSH"), *calls])


def test_script_error_that_resembles_a_redirect_is_returned_after_one_execution(
    cluster: ProxiedCluster, pair: Pair
) -> None:
    script = b"redis.call('INCR', KEYS[1]); return redis.error_reply(ARGV[1])"
    address = "{}:{}".format(*cluster.local.address)
    errors = [f"MOVED 1 {address}", f"ASK 1 {address}", "TRYAGAIN later", "CLUSTERDOWN no", "LOADING data"]
    errors += ["NOACK no", "TOKENEXPIRED 1"]
    pair.check([(b"EVAL", script, b"1", b"runs", error.encode()) for error in errors])


def test_pipeline_renews_all_its_tokens_after_one_rejection(cluster: ProxiedCluster) -> None:
    with Wire(cluster.single_shard_port) as wire, connect(cluster.plain_primary().port) as node:
        # The node drops the proxy's token session, because it has no memory for it.
        node.config_set("maxmemory", 1)
        try:
            assert wire.call(b"DEL", b"renewed").raw == b":0\r\n"
        finally:
            node.config_set("maxmemory", 0)
        node.config_resetstat()
        replies = wire.exchange([*commands("INCR renewed") * 50, (b"DEL", b"renewed")])
        assert [int(reply.text) for reply in replies] == [*range(1, 51), 1]
        # There is no rejection if the session has just been replaced because of its age.
        assert node.info("errorstats").get("errorstat_TOKENEXPIRED") in ({"count": 1}, None)


@both_protocols
def test_loaded_function_runs_on_every_shard(cluster: ProxiedCluster, pair: Pair, resp: int) -> None:
    calls = commands(*(f"FCALL add 1 {key} 5" for key in cluster.key_per_shard("k")), "FCALL echo 0 x")
    load = (b"FUNCTION", b"LOAD", function_cases.SAMPLE_LIBRARY)
    pair.check([*calls, load, load, *calls, (b"FUNCTION", b"DELETE", b"many"), *calls], resp=resp)


@pytest.mark.parametrize("name", ["load", "list", "delete"])
def test_function_management_matches_valkey(any_pair: Pair, name: str) -> None:
    any_pair.check(
        [argv for argv in function_cases.CONVERSATIONS[name] if argv[:2] != (b"FUNCTION", b"STATS")]
    )


@pytest.mark.parametrize(
    ("keys", "call"),
    [
        *((keys, call) for keys in ([], ["{a}"]) for call in ("SCAN 0", "KEYS *", "DBSIZE", "RANDOMKEY")),
        *((keys, call) for keys in ([], ["{a}"]) for call in ("FLUSHDB", "FLUSHALL", "KEYS {b}*")),
        (["{a}"], "SCAN 0 MATCH {a}* MATCH *"),
        *(([], f"DEL {key}") for key in "abc"),
    ],
)
def test_script_cannot_mistake_one_shard_for_the_keyspace(wire: Wire, keys: list[str], call: str) -> None:
    body = b"return redis.call(unpack(ARGV))"
    library = b"#!lua name=calls\nredis.register_function('call', function(KEYS, ARGV) %s end)" % body
    args = [each.encode() for each in (str(len(keys)), *keys, *call.split())]
    wire.exchange([(b"FUNCTION", b"LOAD", library), *commands("MSET a 1 b 2 c 3")])
    for reply in wire.exchange([(b"EVAL", body, *args), (b"FCALL", b"call", *args)]):
        assert reply.is_error
        assert b"--redis-port" in reply.text or b"not allowed from script" in reply.text
    assert wire.call(b"DBSIZE").text == b"3"


def test_script_can_list_and_use_the_undeclared_keys_of_its_slot(pair: Pair, single_shard_pair: Pair) -> None:
    calls = [
        (b"EVAL", b"return redis.call(unpack(ARGV))", b"1", b"{a}", *call.split())
        for call in (b"SET {a}1 v", b"KEYS {a}*", b"SCAN 0 MATCH {a}* COUNT 1000", b"GET {a}1")
    ]
    pair.check([*calls, (b"EVAL", b"return redis.call('PUBLISH', 'channel', 'message')", b"0")])
    delete_all = b"return redis.call('DEL', unpack(redis.call('KEYS', '*')))"
    single_shard_pair.check([mset(MANY_KEYS), (b"EVAL", delete_all, b"0")])


# Blocking commands.

UNSUPPORTED_BLOCKING = {"paused", "blocked client disconnects", "CLIENT REPLY ON"}


@pytest.mark.parametrize("name", sorted(test_blocking.CONVERSATIONS.keys() - UNSUPPORTED_BLOCKING))
def test_blocking_commands_at_a_plain_port_match_valkey(single_shard_pair: Pair, name: str) -> None:
    check_conversation(single_shard_pair, test_blocking.CONVERSATIONS[name], wait=wait_for_blocked_count)


@pytest.mark.parametrize(
    "name",
    [
        name
        for name in sorted(test_blocking.CONVERSATIONS.keys() - UNSUPPORTED_BLOCKING)
        if "SWAPDB" not in name
    ],
)
def test_blocking_commands_on_one_slot_match_valkey(pair: Pair, name: str) -> None:
    lines = conversation_with_hash_tags(pair.oracle, test_blocking.CONVERSATIONS[name])
    check_conversation(pair, lines, resp=3, wait=wait_for_blocked_count)


@both_protocols
def test_blocking_stream_reads_match_valkey(any_pair: Pair, resp: int) -> None:
    lines = [
        *("w: XGROUP CREATE s g $ MKSTREAM", "a: XREAD BLOCK 10 STREAMS s $", "a~ XREAD BLOCK 0 STREAMS s $"),
        *("b~ XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "w: XADD s 1-1 f v", "a< 1", "b< 1"),
    ]
    check_conversation(any_pair, lines, resp=resp, wait=wait_for_blocked_count)


def test_commands_after_a_blocked_command_wait_for_it(cluster: ProxiedCluster, wire: Wire) -> None:
    wire.send_raw(b"".join(map(encode, commands("SET b 1", "BLPOP a 0", "INCR b", "RPUSH a own"))))
    cluster.wait_for_blocked_clients(1)
    with connect(cluster.port) as other:
        wait_until(lambda: other.get("b") == b"1", "the command before BLPOP")
        other.rpush("a", "other")
    replies = [frame.raw for frame in wire.frames(4)]
    assert replies == [b"+OK\r\n", encode([b"a", b"other"]), b":2\r\n", b":1\r\n"]


@pytest.mark.parametrize("backlog_bytes", [0, 4_000_000])
def test_disconnected_client_stops_blocking_and_consumes_nothing(
    cluster: ProxiedCluster, wire: Wire, backlog_bytes: int
) -> None:
    with Wire(cluster.port) as blocked:
        blocked.send_raw(encode([b"BLPOP", b"jobs", b"0"]) + b"PING\r\n" * (backlog_bytes // 6))
        cluster.wait_for_blocked_clients(1)
    cluster.wait_for_blocked_clients(0)
    assert raw_replies(wire, "RPUSH jobs 1", "LLEN jobs") == [b":1\r\n", b":1\r\n"]


# Connection state.


@both_protocols
@pytest.mark.parametrize(
    "name", [name for name, request in test_connection.CONVERSATIONS.items() if b"REPLY" not in request]
)
def test_inline_and_unusual_commands_match_valkey(pair: Pair, name: str, resp: int) -> None:
    pair.reset()
    transcripts = []
    for server in pair.servers:
        with server.connect(resp=resp) as wire:
            wire.send_raw(test_connection.CONVERSATIONS[name] + encode([b"QUIT"]))
            transcripts.append(wire.read_to_end())
    assert transcripts[0] == transcripts[1]


def test_connection_state_does_not_affect_other_clients(any_pair: Pair) -> None:
    queries = [f"{name}: {line}" for line in ("HGETALL h", "MGET a b", "CLIENT GETNAME") for name in "abc"]
    lines = [
        *("a: SELECT 1", "a: HSET h in one", "a: CLIENT SETNAME first", "b: HELLO 3 SETNAME second"),
        *("b: HSET h in zero", "c: MSET a 1 b 2", *queries, "a: RESET", "b: RESET", "c: SELECT 15", *queries),
    ]
    check_conversation(any_pair, lines, ignored={"HELLO"})


def test_state_changes_apply_from_their_position_in_a_pipeline(any_pair: Pair) -> None:
    reads = ["HGETALL h", "MGET a b c", "GET a"]
    any_pair.check(
        commands(
            *("HSET h f v", "MSET a 0 b 0", *reads, "HELLO 3", *reads, "SELECT 1", *reads, "MSET a 1 c 1"),
            *("HELLO 2", *reads, "SELECT 16", *reads, "MOVE c 0", "HELLO 3", "RESET", *reads),
        )
    )


def test_hello_and_client_info_describe_the_client_connection(cluster: ProxiedCluster) -> None:
    with connect(cluster.port, db=3, client_name="web", protocol=3) as client, connect(cluster.port) as other:
        hello, info = client.execute_command("HELLO", "3"), client.client_info()
        assert (hello[b"mode"], hello[b"role"], hello[b"proto"]) == (b"standalone", b"master", 3)
        assert hello[b"id"] == info["id"] == client.client_id() != other.client_id()
        assert (info["name"], info["db"]) == ("web", 3)


@pytest.mark.parametrize("name", ["consistency acknowledged", "availability-zone a"])
def test_setting_that_a_port_cannot_keep_is_refused(any_pair: Pair, name: str) -> None:
    with any_pair.subject.connect() as wire:
        refusal, hz = raw_replies(wire, f"CONFIG SET hz 11 {name}", "CONFIG GET hz")
    assert refusal.startswith(b"-ERR CONFIG SET failed")
    assert f"up --{name.split()[0]} VALUE".encode() in refusal
    assert hz == encode([b"hz", b"10"])
