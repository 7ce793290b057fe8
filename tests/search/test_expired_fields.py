"""An expired hash field has no effect on any answer, even before it is deleted."""

import pytest
from search.standalone import fill, found, run, running_node
from support.waiting import wait_until

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA tag TAG n NUMERIC"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running_node(tmp_path_factory.mktemp("node")) as peer:
        yield peer


@pytest.fixture
def node(server):
    server.client.flushall()
    server.command("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    return server


def expire_fields_unnoticed(node, fields_by_key):
    """Let hash fields expire, without a command that would delete them."""
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    # The clock does not advance within a script, so all fields have the same expiry time.
    script = "for n, key in ipairs(KEYS) do redis.call('HPEXPIRE', key, 1, 'FIELDS', 1, ARGV[n]) end"
    node.client.eval(script, len(fields_by_key), *fields_by_key, *fields_by_key.values())
    node.client.set("timer", 1, px=2)
    wait_until(lambda: not node.client.exists("timer"), "the expiry")


def test_expired_hash_field_leaves_the_index(node):
    run(node, CREATE)
    run(node, "HSET doc:1 tag x n 1")
    run(node, "HPEXPIRE doc:1 1 FIELDS 1 tag")
    wait_until(lambda: found(node, "@tag:{x}") == [], "the expiry")
    assert found(node) == ["doc:1"]


def test_expired_hash_fields_count_as_absent_before_they_are_deleted(node):
    schema = (
        "t TEXT tag TAG INDEXMISSING n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2"
    )
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    run(node, f"FT.CREATE idx SCHEMA {schema}")
    fields = ["t", "tag", "n", "v"]
    # Each key loses another subset of its fields, and the last one loses all of them.
    lost = {f"doc:{n}": [field for bit, field in enumerate(fields) if n >> bit & 1] for n in range(1, 16)}
    with node.client.pipeline() as pipe:
        for n, (key, names) in enumerate([("doc:0", []), *lost.items()]):
            pipe.hset(key, mapping={"t": "red shoes", "tag": "x", "n": n, "v": bytes([100 - n])})
            pipe.hpexpire(key, 3_600_000, *fields)
            if names:
                pipe.hpexpire(key, 200, *names)
        # A field that no longer expires must keep matching.
        pipe.hpexpire("doc:0", 200, *fields).hpersist("doc:0", "t", "v").hset(
            "doc:0", mapping={"tag": "x", "n": 0}
        )
        pipe.hset("timer", "t", "timer").hpexpire("timer", 400, "t").execute()
    wait_until(lambda: found(node, "timer") == [], "the expiry")

    def answers():
        queries = ["*", "shoe", '"red shoes"', "@tag:{x}", "-@tag:{x}", "ismissing(@tag)", "red | @n:[0 99]"]
        queries += ["@v:[VECTOR_RANGE 1e9 $v]", "-@v:[VECTOR_RANGE 1e9 $v]", "*=>[KNN 3 @v $v]"]
        options = ("PARAMS", "2", "v", b"\0", "DIALECT", "2", "LIMIT", "0", "20")
        return [
            *(run(node, "FT.SEARCH idx", query, "NOCONTENT", "SORTBY", "n", *options) for query in queries),
            run(node, "FT.SEARCH idx @tag:{x} INKEYS 2 doc:1 doc:2 NOCONTENT"),
            run(node, "FT.SEARCH idx red NOCONTENT WITHSCORES"),
            run(node, "FT.AGGREGATE idx * GROUPBY 1 @tag REDUCE COUNT 0 REDUCE SUM 1 @n"),
        ]

    before_deletion = answers()
    assert (before_deletion[3][0], node.client.dbsize()) == (8, 17)
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: node.client.dbsize() == 15, "the deletion")
    assert answers() == before_deletion


def test_expired_field_stops_deciding_the_score_language_and_membership_of_its_document(node):
    options = "SCORE_FIELD rank LANGUAGE_FIELD language FILTER !exists(@draft)&&exists(@shown)"
    run(node, f"FT.CREATE idx {options} SCHEMA t TEXT n NUMERIC")
    fields = {"rank": "0.5", "language": "german", "draft": "1", "shown": "1", "n": "invalid"}
    for field, value in fields.items():
        node.client.hset(field, mapping={"t": "running", "shown": "1", field: value})
    query = "FT.SEARCH idx run NOCONTENT WITHSCORES SCORER DOCSCORE"
    assert run(node, query) == [2, b"shown", b"1", b"rank", b"0.5"]
    expire_fields_unnoticed(node, {field: field for field in fields})
    assert run(node, query) == [4, b"n", b"1", b"rank", b"1", b"draft", b"1", b"language", b"1"]


def test_dropindex_dd_keeps_a_key_that_has_left_the_index_by_expiry(node):
    run(node, "FT.CREATE idx FILTER exists(@shown) SCHEMA t TEXT")
    run(node, "HSET left t x shown 1")
    run(node, "HSET stayed t x shown 1")
    expire_fields_unnoticed(node, {"left": "shown"})
    run(node, "FT.DROPINDEX idx DD")
    assert node.client.keys() == ["left"]


def test_tagvals_omits_the_tags_of_expired_fields_and_keys(node):
    run(node, CREATE)
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    for tag in ("field", "key", "kept"):
        run(node, f"HSET doc:{tag} tag {tag},shared n 1")
    node.client.pexpire("doc:key", 1)
    expire_fields_unnoticed(node, {"doc:field": "tag"})
    assert run(node, "FT.TAGVALS idx tag") == [b"kept", b"shared"]


@pytest.mark.parametrize("is_atomic", [False, True], ids=["waiting", "transaction"])
def test_query_removes_more_expired_fields_than_fit_in_one_slice(node, is_atomic):
    run(node, CREATE)
    fill(node, 5_000)
    expire_fields_unnoticed(node, {f"doc:{n}": "tag" for n in range(1, 5_000)})
    pipeline = node.client.pipeline(transaction=is_atomic)
    assert list(pipeline.execute_command("FT.TAGVALS", "idx", "tag").execute()[0]) == ["0"]
    assert found(node, "@tag:{0|1}") == ["doc:0"]
