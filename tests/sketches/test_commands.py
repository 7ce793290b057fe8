"""The replies and errors of the CMS.*, TOPK.* and TDIGEST.* commands."""

import pytest
import redis
from differential.wire import Wire
from sketches.transcripts import check, send
from support.single_node import single_node_cluster
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

WRONG_TYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value"


def test_count_min_sketch_counts_and_reports_overflow(wire):
    check(
        wire,
        """
        CMS.INITBYPROB c 0.001 0.01 => +OK
        CMS.INCRBY c a 10 b 42 a 1 => [:10 :42 :11]
        CMS.QUERY c a b other => [:11 :42 :0]
        CMS.INFO c => [+width :2000 +depth :7 +count :53]
        CMS.INCRBY c a 4294967296 b 0 => [-CMS: INCRBY overflow :42]
        CMS.QUERY c a => [:4294967295]
        TYPE c => +CMSk-TYPE
    """,
    )


def test_count_min_merge_overwrites_the_destination_and_keeps_its_ttl(wire):
    check(
        wire,
        """
        CMS.INITBYDIM a 100 3 => +OK
        COPY a b => :1
        COPY a sum => :1
        CMS.INCRBY a x 5 => [:5]
        CMS.INCRBY b x 2 y 1 => [:2 :1]
        PEXPIREAT sum 4102444800000 => :1
        CMS.MERGE sum 2 a b => +OK
        CMS.MERGE sum 2 a b weights 1 3 => +OK
        CMS.QUERY sum x y => [:11 :3]
        CMS.MERGE sum 2 sum b WEIGHTS 1 -1 => +OK
        CMS.QUERY sum x y => [:9 :2]
        CMS.INFO sum => [+width :100 +depth :3 +count :11]
        PEXPIRETIME sum => :4102444800000
    """,
    )


def test_top_k_displaces_items_and_breaks_ties_like_redis(wire):
    # The expected replies are those in redis-py's tests, which run against Redis.
    check(
        wire,
        """
        TOPK.RESERVE t 3 50 4 0.9 => +OK
        TOPK.LIST t => []
        TOPK.ADD t A B C D E A A B C => [nil nil nil A C D nil nil E]
        TOPK.ADD t G D B D A E E 1 => [nil B C nil nil nil D nil]
        TOPK.QUERY t A B C D E F G => [:1 :1 :0 :0 :1 :0 :0]
        TOPK.COUNT t A B C D E F G => [:4 :3 :2 :3 :3 :0 :1]
        TOPK.LIST t => [A B E]
        TOPK.LIST t withcount => [A :4 B :3 E :3]
        TOPK.RESERVE u 3 10 3 1 => +OK
        TOPK.INCRBY u bar 3 baz 6 42 2 => [nil nil nil]
        TOPK.INCRBY u 42 8 xyzzy 4 => [nil bar]
        TOPK.COUNT u bar baz 42 xyzzy 4 => [:3 :6 :10 :4 :0]
        TYPE u => +TopK-TYPE
    """,
    )


def test_t_digest_answers_the_documented_examples(wire):
    check(
        wire,
        """
        TDIGEST.CREATE t COMPRESSION 1000 => +OK
        TDIGEST.ADD t 1 2 2 3 3 3 4 4 4 4 5 5 5 5 5 => +OK
        TDIGEST.QUANTILE t 0 0.1 0.2 0.3 0.4 0.5 0.6 0.7 0.8 0.9 1 => [1 2 3 3 4 4 4 5 5 5 5]
        TDIGEST.CDF t 0 3 6 -inf inf => [0 0.3 1 0 1]
        TDIGEST.BYRANK t 0 1 2 3 9 10 14 15 => [1 2 2 3 4 5 5 inf]
        TDIGEST.BYREVRANK t 0 4 5 13 14 15 => [5 5 4 2 1 -inf]
        TDIGEST.MIN t => 1
        TDIGEST.MAX t => 5
        TDIGEST.RESET t => +OK
        TDIGEST.ADD t 10 20 30 40 50 60 => +OK
        TDIGEST.RANK t 0 10 20 30 40 50 60 70 => [:-1 :0 :1 :2 :3 :4 :5 :6]
        TDIGEST.REVRANK t 0 10 20 30 40 50 60 70 => [:6 :5 :4 :3 :2 :1 :0 :-1]
        TDIGEST.RESET t => +OK
        TDIGEST.ADD t 10 10 10 10 20 20 => +OK
        TDIGEST.RANK t 10 20 => [:2 :5]
        TDIGEST.REVRANK t 10 20 => [:4 :1]
        TDIGEST.RESET t => +OK
        TDIGEST.ADD t 1 2 3 4 5 6 7 8 9 10 => +OK
        TDIGEST.TRIMMED_MEAN t 0.1 0.6 => 4
        TDIGEST.TRIMMED_MEAN t 0.3 0.9 => 6.5
        TDIGEST.TRIMMED_MEAN t 0 1 => 5.5
        TYPE t => +TDIS-TYPE
    """,
    )
    assert send(wire, "TDIGEST.INFO t").startswith(
        "[+Compression :1000 +Capacity :6010 +Merged nodes :0 +Unmerged nodes :10 +Merged weight :0 "
        "+Unmerged weight :10 +Observations :10 +Total compressions :0 +Memory usage :"
    )


def test_empty_t_digest_has_no_estimates(wire):
    check(
        wire,
        """
        TDIGEST.CREATE t => +OK
        TDIGEST.MIN t => nan
        TDIGEST.MAX t => nan
        TDIGEST.QUANTILE t 0 1 => [nan nan]
        TDIGEST.CDF t 1 => [nan]
        TDIGEST.BYRANK t 0 => [nan]
        TDIGEST.BYREVRANK t 0 => [nan]
        TDIGEST.RANK t 1 => [:-2]
        TDIGEST.REVRANK t 1 => [:-2]
        TDIGEST.TRIMMED_MEAN t 0 1 => nan
    """,
    )


@pytest.mark.parametrize(
    ("arguments", "compression", "values"),
    [
        ("new 2 a b", 300, "1 2 inf inf"),
        ("new 2 a a COMPRESSION 50", 50, "1 1 inf inf"),
        ("old 2 a b", 100, "1 2 3 inf"),
        ("old 1 old", 100, "3 3 inf inf"),
        ("old 1 a compression 50", 50, "1 3 inf inf"),
        ("old 1 a OVERRIDE", 200, "1 inf inf inf"),
        ("old 2 old b OVERRIDE COMPRESSION 50", 50, "2 3 inf inf"),
    ],
)
def test_t_digest_merge_chooses_the_compression_and_keeps_the_ttl(wire, arguments, compression, values):
    for value, (key, size) in enumerate([("a", 200), ("b", 300), ("old", 100)], start=1):
        send(wire, f"TDIGEST.CREATE {key} COMPRESSION {size}")
        send(wire, f"TDIGEST.ADD {key} {value}")
    destination = arguments.split()[0]
    check(
        wire,
        f"""
        PEXPIREAT old 4102444800000 => :1
        TDIGEST.MERGE {arguments} => +OK
        TDIGEST.BYRANK {destination} 0 1 2 3 => [{values}]
        PEXPIRETIME old => :4102444800000
    """,
    )
    assert send(wire, f"TDIGEST.INFO {destination}").startswith(f"[+Compression :{compression} ")


def test_resp3_replies_use_maps_booleans_and_doubles(node, wire):
    with Wire(node.port, resp=3) as resp3:
        check(
            resp3,
            """
            CMS.INITBYDIM c 10 2 => +OK
            CMS.INFO c => {+width :10 +depth :2 +count :0}
            TOPK.RESERVE k 1 => +OK
            TOPK.INFO k => {+k :1 +width :8 +depth :7 +decay ,0.9}
            TOPK.ADD k a => [nil]
            TOPK.QUERY k a b => [#t #f]
            TDIGEST.CREATE t => +OK
            TDIGEST.MIN t => ,nan
            TDIGEST.ADD t 1.5 => +OK
            TDIGEST.BYRANK t 0 1 => [,1.5 ,inf]
        """,
        )
        assert send(resp3, "TDIGEST.INFO t").startswith("{+Compression :100 +Capacity :610 ")


def test_invalid_commands_change_nothing(wire):
    for command in (
        *("CMS.INITBYDIM c 10 2", "CMS.INCRBY c a 2", "CMS.INITBYDIM wide 11 2", "CMS.INITBYDIM deep 10 3"),
        *("TOPK.RESERVE k 2", "TDIGEST.CREATE t", "SET s v"),
    ):
        send(wire, command)
    before = send(wire, "DEBUG DIGEST")
    check(
        wire,
        f"""
        CMS.INITBYDIM c 10 2 => -CMS: key already exists
        CMS.INITBYDIM new 0 2 => -CMS: invalid width
        CMS.INITBYDIM new 4294967296 2 => -ERR the sketch would exceed 256 MiB; reduce its width or depth
        CMS.INITBYDIM new 1 1025 => -CMS: invalid depth, the limit is 1024
        CMS.INITBYDIM new 4294967295 1024 => -ERR the sketch would exceed 256 MiB; reduce its width or depth
        CMS.INITBYPROB new 0 0.1 => -CMS: invalid overestimation value
        CMS.INITBYPROB new 0.1 nan => -CMS: invalid prob value
        CMS.INCRBY new a 1 => -CMS: key does not exist
        CMS.INCRBY c a 1 b => -ERR wrong number of arguments for 'cms.incrby' command
        CMS.INCRBY c a 1 b x => -CMS: Cannot parse number
        CMS.INCRBY c a 1 b -1 => -CMS: Number cannot be negative
        CMS.QUERY k a => {WRONG_TYPE}
        CMS.MERGE c 2 c wide => -CMS: width/depth is not equal
        CMS.MERGE deep 1 c => -CMS: width/depth is not equal
        CMS.MERGE new 1 c => -CMS: key does not exist
        CMS.MERGE c 2 c new => -CMS: key does not exist
        CMS.MERGE c 2 c t => {WRONG_TYPE}
        CMS.LOADCHUNK c 1 9223372036854775807 data => -CMS: the chunk does not lie within the counters
        CMS.LOADCHUNK c 1 -1 data => -ERR value is not an integer or out of range
        CMS.LOADCHUNK new 1 0 data => -CMS: key does not exist
        CMS.MERGE new 2 c => -CMS: invalid numkeys
        CMS.MERGE c 0 c => -CMS: invalid numkeys
        CMS.MERGE c 9223372036854775807 c => -CMS: invalid numkeys
        CMS.MERGE c 1 c c => -CMS: wrong number of keys/weights
        CMS.MERGE c 1 c WEIGHTS 1 2 => -CMS: wrong number of keys/weights
        CMS.MERGE c 1 c WEIGHTS 0.5 => -CMS: invalid weight value
        CMS.MERGE c 1 c WEIGHTS -1 => -CMS: MERGE overflow
        CMS.MERGE c 1 c WEIGHTS 2147483648 => -CMS: MERGE overflow
        TOPK.RESERVE s 1 => -TopK: key already exists
        TOPK.RESERVE new 1000001 => -TopK: invalid k, the limit is 1000000
        TOPK.RESERVE new 1 8 => -ERR wrong number of arguments for 'topk.reserve' command
        TOPK.RESERVE new 1 -8 7 0.9 => -TopK: invalid width
        TOPK.RESERVE new 1 8 0 0.9 => -TopK: invalid depth
        TOPK.RESERVE new 1 8 7 nan => -TopK: invalid decay value. must be '<= 1' & '> 0'
        TOPK.RESERVE new 1 8 7 1.1 => -TopK: invalid decay value. must be '<= 1' & '> 0'
        TOPK.ADD new a => -TopK: key does not exist
        TOPK.ADD c a => {WRONG_TYPE}
        TOPK.LIST k counts => -WITHCOUNT keyword expected
        TDIGEST.CREATE t => -ERR T-Digest: key already exists
        TDIGEST.CREATE new SIZE 5 => -ERR T-Digest: wrong keyword
        TDIGEST.CREATE new COMPRESSION 1.5 => -ERR T-Digest: error parsing compression parameter
        TDIGEST.ADD new 1 => -ERR T-Digest: key does not exist
        TDIGEST.ADD t 1 nan => -ERR T-Digest: error parsing val parameter
        TDIGEST.ADD t 1 1e999 => -ERR T-Digest: val parameter needs to be a finite number
        TDIGEST.QUANTILE t 1.1 => -ERR T-Digest: quantile should be in [0,1]
        TDIGEST.RANK t nan => -ERR T-Digest: error parsing value
        TDIGEST.BYRANK t -1 => -ERR T-Digest: rank needs to be non negative
        TDIGEST.MERGE new 2 t missing => -ERR T-Digest: key does not exist
        TDIGEST.MERGE new 2 t c => {WRONG_TYPE}
        TDIGEST.MERGE s 1 t OVERRIDE => {WRONG_TYPE}
        TDIGEST.MERGE new 1 t t => -ERR T-Digest: wrong keyword
        TDIGEST.MERGE new 1 t COMPRESSION => -ERR wrong number of arguments for 'tdigest.merge' command
    """,
    )
    for command, error in [
        ("TOPK.INCRBY k a 1 b 100001", "-TopK: increment must be"),
        ("TDIGEST.CREATE new COMPRESSION 0", "-ERR T-Digest: compression parameter needs"),
        ("TDIGEST.MERGE new 1 t COMPRESSION 1000001", "-ERR T-Digest: compression parameter needs"),
        ("TDIGEST.MERGE new 2 t", "-ERR T-Digest: numkeys needs"),
        ("TDIGEST.TRIMMED_MEAN t 0.5 0.5", "-ERR T-Digest: low_cut_percentile should be lower"),
    ]:
        assert send(wire, command).startswith(error), command
    assert send(wire, "DEBUG DIGEST") == before


def test_sketch_beyond_maxmemory_is_refused_without_eviction(node, wire):
    send(wire, "TDIGEST.CREATE t")
    limit_bytes = node.client.info("memory")["used_memory"] + (8 << 20)
    send(wire, f"CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit_bytes}")
    try:
        for command in (
            *(
                "CMS.INITBYDIM new 10000000 5",
                "CMS.INITBYPROB new 1e-6 1e-9",
                "TOPK.RESERVE new 5 5000000 5 0.9",
            ),
            *("TDIGEST.CREATE new COMPRESSION 1000000", "TDIGEST.MERGE new 1 t COMPRESSION 1000000"),
        ):
            assert send(wire, command).startswith("-OOM "), command
        assert f"200000000 bytes, but 'maxmemory' is {limit_bytes};" in send(
            wire, "CMS.INITBYDIM new 10000000 5"
        )
        assert "needs 8400000 more bytes, but only " in send(wire, "CMS.INITBYDIM new 2100000 1")
        assert send(wire, "KEYS *") == "[t]"
    finally:
        send(wire, "CONFIG SET maxmemory 0")


@pytest.mark.parametrize(("family", "options"), [("CMS", "INITBYDIM {} 10 2"), ("TDIGEST", "CREATE {}")])
def test_merge_needs_write_access_to_the_destination_and_read_access_to_each_source(
    node, wire, family, options
):
    for key in ("write", "read", "secret"):
        send(wire, f"{family}.{options.format(key)}")
    send(wire, f"ACL SETUSER merger reset on nopass +@{family} %W~write %R~read")
    with Wire(node.port) as restricted:
        check(
            restricted,
            f"""
            AUTH merger any => +OK
            {family}.MERGE write 2 read read => +OK
        """,
        )
        for keys in ("write 2 read secret", "write 1 write", "read 1 read"):
            assert send(restricted, f"{family}.MERGE {keys}").startswith("-NOPERM "), keys
    assert send(wire, f"COMMAND GETKEYS {family}.MERGE d 2 a b OPTION 1") == "[d a b]"


def test_merge_in_a_cluster_needs_all_keys_in_one_slot(tmp_path):
    port = find_free_port_range(2)
    with single_node_cluster(tmp_path, port, bus_port=port + 1) as client, Wire(port) as wire:
        check(wire, "CLUSTER ADDSLOTSRANGE 0 16383 => +OK")
        wait_until(lambda: send(wire, "EXISTS {a}c") == ":0", "the election of the primary")
        check(
            wire,
            """
            CMS.INITBYDIM {a}c 10 2 => +OK
            CMS.MERGE {a}c 1 {a}c WEIGHTS 2 => +OK
            CMS.MERGE {a}c 2 {a}c {b}c => -CROSSSLOT Keys in request don't hash to the same slot
            TDIGEST.CREATE {a}t => +OK
            TDIGEST.MERGE {a}u 1 {a}t COMPRESSION 10 OVERRIDE => +OK
            TDIGEST.MERGE {b}u 1 {a}t => -CROSSSLOT Keys in request don't hash to the same slot
        """,
        )
        assert client.dbsize() == 3


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_parses_the_replies(node, wire, protocol):
    with redis.Redis(port=node.port, protocol=protocol, decode_responses=True) as client:
        assert client.cms().initbydim("c", 100, 3)
        assert client.cms().incrby("c", ["a"], [5]) == [5]
        assert client.cms().info("c")["count"] == 5
        assert client.topk().reserve("k", 2, 50, 4, 0.9)
        assert client.topk().add("k", "a", "a") == [None, None]
        assert client.topk().list("k", withcount=True) == ["a", 2]
        assert client.tdigest().create("t", 100)
        assert client.tdigest().add("t", [1, 2, 3, 4, 5])
        assert client.tdigest().quantile("t", 0.5, 0.8) == [3.0, 5.0]
