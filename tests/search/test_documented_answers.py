"""The behaviour that Redis documents for each FT.* command, with our own data."""

import shlex
import struct
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from replication.servers import Peer
from search.standalone import run, running_node, wait_until_indexed

STORY = (
    "Long ago a keeper lit the harbour lamp each night,\n\nand ships came home. "
    "Storms broke the pier twice, and nobody could pay for new stone or timber that year. "
    "Then a young keeper painted the old lamp red for good luck"
)
VECTORS = {"X1": struct.pack("<2f", 1, 0), "X2": struct.pack("<2f", 2, 0), "X9": struct.pack("<2f", 9, 0)}
SETUP = r"""
FT.CREATE boats ON HASH PREFIX 1 boat: INDEXALL ENABLE SCHEMA name TEXT WEIGHT 2 SORTABLE log TEXT
    paint TAG SORTABLE paint AS shade TAG SORTABLE UNF folder TAG SEPARATOR ; built NUMERIC SORTABLE
    seen NUMERIC berth GEO hull VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2
HSET boat:1 name "Swift Heron" log "calm water" paint Teal folder 'logs\2026' built 1990 seen 86500
    berth 4.40,51.22 hull X1
HSET boat:2 name "Grey Heron" log "calm shallow water" paint teal folder logs2026 built 2004 seen 90000
    berth 4.48,51.92 hull X2
HSET boat:3 name "Otter" log "water stays very calm" paint TEAL folder 'a\b-c;x' built 2004 seen 200000
    hull X9
FT.SYNUPDATE boats birds Heron egret
FT.SYNUPDATE boats waders SKIPINITIALSCAN egret stork
FT.ALIASADD fleet boats
FT.CREATE ports ON JSON PREFIX 1 port: SCHEMA $city AS city TEXT SORTABLE $..depth AS depth NUMERIC
    $.quays[*] AS quay TEXT $.quays AS quays TEXT
JSON.SET port:1 $ '{"city":"Old Ghent","quays":["north","south"],"basin":{"depth":[9,12]}}'
JSON.SET port:2 $ '{"city":"de Panne"}'
FT.CREATE tales PREFIX 1 tale: SCHEMA title TEXT text AS body TEXT
HSET tale:1 title "Keepers of lamps" text STORY year 1901
FT.CREATE bare PREFIX 1 tale: NOHL SCHEMA title TEXT
"""


def call(node: Peer, line: str) -> Any:
    """Run a command line with shell quoting, and return its reply with strings as `str`."""
    name, *args = shlex.split(line)
    placeholders: dict[str, bytes | str] = {**VECTORS, "STORY": STORY}
    return decoded(run(node, name, *(placeholders.get(arg, arg) for arg in args)))


def decoded(reply: Any) -> Any:
    if isinstance(reply, list):
        return [decoded(item) for item in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


def render(reply: Any) -> str:
    return f"[{' '.join(map(render, reply))}]" if isinstance(reply, list) else str(reply)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peer]:
    with running_node(tmp_path_factory.mktemp("node")) as peer:
        for line in SETUP.replace("\n    ", " ").strip().splitlines():
            call(peer, line)
            wait_until_indexed(peer)
        yield peer


@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ("herons", "12"),
        ("herons VERBATIM", ""),
        ("@log:heron", ""),
        ("heron INFIELDS 1 log", ""),
        ("heron INKEYS 2 boat:2 boat:3", "2"),
        ("'@built:[2000 2010]'", "23"),
        ("* FILTER built -inf (2004", "1"),
        ("'heron @berth:[4.4 51.2 5 km]'", "1"),
        ("* GEOFILTER berth 4.4 51.2 100 km", "12"),
        ("'@berth:[$lon $lat 5 km]' PARAMS 4 lon 4.5 lat 51.9 DIALECT 2", "2"),
        ("'@name:grey @paint:{teal}'", "2"),
        ("'@log:(calm water)' SLOP 0", "1"),
        ("'@log:(calm water)' SLOP 1", "12"),
        ("'@log:(water calm)' INORDER", "3"),
        ("'@log:(water calm)=>{$inorder: true;}'", "3"),
        (r"""'@folder:{"logs\2026"}' DIALECT 2""", "1"),
        (r"""'@folder:{"logs\20"*}' DIALECT 2""", "1"),
        (r"'@folder:{logs\\2026}'", "1"),
        (r"'@folder:{a\b\-c}'", "3"),
        ("egret", "12"),
        ("stork", ""),
        ("'swift EGRET' SLOP 0 INORDER", "1"),
        ("-egret", "3"),
        ("egret VERBATIM", ""),
        ("""'"swift egret"'""", ""),
        ("'*=>[KNN 2 @hull $v]=>{$SHARD_K_RATIO: 0.6}' PARAMS 2 v X9 DIALECT 2", "23"),
    ],
)
def test_search_finds(node: Peer, query: str, numbers: str) -> None:
    total, *keys = call(node, f"FT.SEARCH fleet {query} NOCONTENT")
    assert (total, sorted(keys)) == (len(numbers), [f"boat:{number}" for number in numbers])


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("SEARCH boats * SORTBY name LIMIT 1 1 RETURN 1 name", "[3 boat:3 [name Otter]]"),
        ("SEARCH boats otter RETURN 4 __key AS id __key", "[1 boat:3 [id boat:3 __key boat:3]]"),
        ("SEARCH boats 'otter | (grey)=>{$weight: 9}' NOCONTENT DIALECT 2", "[2 boat:2 boat:3]"),
        ("SEARCH ports ghent RETURN 6 $city AS c __key AS id", "[1 port:1 [c Old Ghent id port:1]]"),
        ("SEARCH ports * SORTBY city NOCONTENT WITHSORTKEYS", "[2 port:1 $Old Ghent port:2 $de Panne]"),
        ("SEARCH ports ghent RETURN 2 depth quay", "[1 port:1 [depth [9,12] quay north]]"),
        (
            "SEARCH ports ghent RETURN 2 depth quay DIALECT 3",
            '[1 port:1 [depth [[9,12]] quay ["north","south"]]]',
        ),
        ("AGGREGATE boats * GROUPBY 1 @paint REDUCE COUNT 0 AS n", "[1 [paint teal n 3]]"),
        ("AGGREGATE boats * FILTER '@paint == \"teal\"' LIMIT 0 0", "[3]"),
        ("AGGREGATE boats * GROUPBY 0 REDUCE COUNT_DISTINCT 1 @shade AS n", "[1 [n 3]]"),
        ("AGGREGATE boats * LOAD 1 @paint GROUPBY 0 REDUCE COUNT_DISTINCT 1 @paint AS n", "[1 [n 3]]"),
        ("AGGREGATE boats * SORTBY 2 @name DESC MAX 1", "[3 [name swift heron]]"),
        (
            "AGGREGATE boats * APPLY day(@seen) AS day GROUPBY 1 @day REDUCE count 0 AS n SORTBY 1 @day",
            "[2 [day 86400 n 2] [day 172800 n 1]]",
        ),
        (
            "AGGREGATE boats * GROUPBY 1 @built REDUCE COUNT 0 AS n GROUPBY 0 REDUCE MAX 1 @n AS most",
            "[1 [most 2]]",
        ),
        (
            "AGGREGATE boats grey LOAD 1 @berth APPLY floor(geodistance(@berth,4.4,51.22)/1000) AS km",
            "[1 [berth 4.48,51.92 km 78]]",
        ),
        (
            'AGGREGATE boats swift APPLY \'case(@built > 2000, "new", "old")\' AS age',
            "[1 [built 1990 age old]]",
        ),
        ("AGGREGATE boats otter APPLY 'substr(\"notes.txt\", 0, -4)' AS stem", "[1 [stem notes]]"),
        ("AGGREGATE boats otter ADDSCORES SCORER DOCSCORE", "[1 [__score 1]]"),
        ("AGGREGATE boats otter LOAD 1 @__key WITHCURSOR COUNT 5 MAXIDLE 1000", "[[1 [__key boat:3]] 0]"),
        ("SYNDUMP fleet", "[egret [birds waders] heron [birds] stork [waders]]"),
        ("SYNDUMP ports", "[]"),
        ("TAGVALS boats paint", "[teal]"),
        ("SEARCH boats * SORTBY built WITHCOUNT LIMIT 0 1 NOCONTENT DIALECT 4", "[3 boat:1]"),
        (
            "SEARCH boats '*=>[KNN 1 @hull $v]=>{$YIELD_DISTANCE_AS: d}' PARAMS 2 v X2 RETURN 1 d DIALECT 2",
            "[1 boat:2 [d 0]]",
        ),
        ("AGGREGATE ports ghent LOAD 2 depth quay", "[1 [depth [9,12] quay north]]"),
        ("AGGREGATE ports ghent LOAD 1 quay DIALECT 3", '[1 [quay ["north","south"]]]'),
        (
            "AGGREGATE boats grey LOAD 1 @berth APPLY geodistance(@berth,4.48,51.92)",
            "[1 [berth 4.48,51.92 geodistance(@berth,4.48,51.92) 0]]",
        ),
        (
            "AGGREGATE boats * GROUPBY 1 @built REDUCE COUNT 0 AS n SORTBY 2 @n DESC MAX 1",
            "[2 [built 2004 n 2]]",
        ),
        ("AGGREGATE boats * SORTBY 1 @seen MAX 2 LIMIT 1 1", "[3 [seen 90000]]"),
        (
            "AGGREGATE boats * APPLY case(@built>2000,case(@seen>1e5,1,2),3) AS c GROUPBY 1 @c",
            "[3 [c 1] [c 2] [c 3]]",
        ),
        ("AGGREGATE boats * FILTER exists(@berth) FILTER strlen(@berth) LIMIT 0 0", "[2]"),
        ("EXPLAINCLI boats '@built:[1 2]'", "[NUMERIC {1.000000 <= @built <= 2.000000} ]"),
    ],
)
def test_command_returns(node: Peer, command: str, expected: str) -> None:
    assert render(call(node, f"FT.{command}")) == expected


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("boats egret RETURN 1 name HIGHLIGHT SORTBY built", ["Swift <b>Heron</b>"]),
        ("boats 'ott* %wster%' RETURN 2 name log HIGHLIGHT TAGS [ ]", ["[Otter]", "[water] stays very calm"]),
        (
            "boats 'otter calm' RETURN 2 name log HIGHLIGHT FIELDS 1 name",
            ["<b>Otter</b>", "water stays very calm"],
        ),
        (
            "boats 'stays | (calm grey) -water' RETURN 1 log HIGHLIGHT DIALECT 2",
            ["water <b>stays</b> very calm"],
        ),
        ("ports 'ghent north' RETURN 2 city quays HIGHLIGHT", ["Old <b>Ghent</b>", '["north","south"]']),
        ("tales lamp RETURN 3 title AS t HIGHLIGHT", ["Keepers of <b>lamps</b>"]),
        ("tales pier RETURN 1 body SUMMARIZE LEN 6", ["Storms broke the pier twice, and nobody... "]),
        ("tales night RETURN 1 body SUMMARIZE LEN 4 HIGHLIGHT", ["lamp each <b>night</b>, and ships... "]),
        (
            "tales 'keeper lamp' RETURN 1 body SUMMARIZE LEN 1 SEPARATOR |",
            ["keeper lit the harbour lamp|keeper painted the old lamp|"],
        ),
        ("tales 'keeper red' RETURN 1 body SUMMARIZE FRAGS 1 LEN 1", ["keeper painted the old lamp red... "]),
        ("tales * RETURN 1 body SUMMARIZE FRAGS 1 LEN 2", ["Long ago a keeper"]),
        (
            "tales pier SUMMARIZE FIELDS 1 body LEN 2 HIGHLIGHT FIELDS 1 title",
            ["Keepers of lamps", "the pier twice... ", "1901"],
        ),
    ],
)
def test_matches_are_highlighted_and_summarized(node: Peer, arguments: str, expected: list[str]) -> None:
    assert call(node, f"FT.SEARCH {arguments}")[2][1::2] == expected


@pytest.mark.parametrize("command", ["HYBRID boats", "HYBRID boats 2", "PROFILE boats HYBRID QUERY"])
def test_hybrid_filters_fuses_and_computes(node: Peer, command: str) -> None:
    reply = call(
        node,
        f"FT.{command} SEARCH grey VSIM @hull $v KNN 2 K 5 FILTER '@built:[1900 2000]' "
        "COMBINE LINEAR 4 ALPHA 0.7 BETA 0.3 LOAD 1 @built APPLY @built+1 AS next SORTBY 2 next DESC "
        "PARAMS 2 v X1",
    )
    rows = (reply[0] if command.startswith("PROFILE") else reply)[3]
    assert render(rows) == "[[built 2004 next 2005] [built 1990 next 1991]]"


def test_hybrid_names_each_score(node: Peer) -> None:
    reply = call(
        node,
        "FT.HYBRID boats SEARCH otter SCORER DOCSCORE YIELD_SCORE_AS t VSIM @hull $v KNN 2 K 1 "
        "YIELD_SCORE_AS v COMBINE RRF 4 WINDOW 50 CONSTANT 3 YIELD_SCORE_AS both SORTBY 2 both DESC "
        "LIMIT 0 20 PARAMS 2 v X9",
    )
    assert render(reply[3]) == "[[t 1 v 1 both 0.5 __key boat:3]]"


def test_explain_shows_that_a_union_binds_more_tightly_in_dialect_1(node: Peer) -> None:
    arguments = "boats '(calm water)|(grey heron) @built:[1 2]|@built:[5 +inf]' VERBATIM"
    plan = call(node, f"FT.EXPLAIN {arguments}")
    assert " ".join(plan.split()) == (
        "INTERSECT { UNION { INTERSECT { calm water } INTERSECT { grey heron } } UNION { "
        "NUMERIC {1.000000 <= @built <= 2.000000} NUMERIC {5.000000 <= @built <= inf} } }"
    )
    assert call(node, f"FT.EXPLAINCLI {arguments}") == plan.split("\n")


def test_cursor_is_read_with_another_count_and_deleted(node: Peer) -> None:
    aggregate = "FT.AGGREGATE boats * LOAD 1 @__key WITHCURSOR COUNT 1"
    _, cursor = call(node, aggregate)
    rest = call(node, f"FT.CURSOR READ boats {cursor} COUNT 50")
    assert render(rest) == "[[3 [__key boat:2] [__key boat:3]] 0]"
    _, cursor = call(node, aggregate)
    assert call(node, f"FT.CURSOR DEL boats {cursor}") == "OK"
    with pytest.raises(redis.ResponseError, match="Cursor"):
        call(node, f"FT.CURSOR DEL boats {cursor}")


def test_index_is_created_altered_described_listed_and_dropped(node: Peer) -> None:
    call(node, "HSET sail:1 code A-1 area 30")
    call(node, "HSET mast:1 code B-2 area 2")
    for option, remaining in (("", 2), ("DD", 0)):
        call(node, "FT.CREATE rig PREFIX 2 sail: mast: SCHEMA code AS words TEXT code AS tag TAG SORTABLE")
        assert call(node, "FT.ALTER rig SCHEMA ADD area NUMERIC SORTABLE") == "OK"
        wait_until_indexed(node)
        assert call(node, "FT.SEARCH rig '@words:b | @area:[30 30]' SORTBY tag NOCONTENT DIALECT 2") == [
            2,
            "sail:1",
            "mast:1",
        ]
        reply = call(node, "FT.INFO rig")
        info = dict(zip(reply[::2], reply[1::2], strict=True))
        assert (info["index_name"], info["num_docs"], info["indexing"]) == ("rig", 2, 0)
        assert render(info["attributes"][2]) == "[identifier area attribute area type NUMERIC SORTABLE UNF]"
        assert "rig" in call(node, "FT._LIST")
        assert call(node, f"FT.DROPINDEX rig {option}") == "OK"
        assert "rig" not in call(node, "FT._LIST")
        assert call(node, "EXISTS sail:1 mast:1") == remaining


def test_alias_is_added_moved_and_deleted(node: Peer) -> None:
    for command, total in (("ALIASADD current boats", 3), ("ALIASUPDATE current ports", 2)):
        assert call(node, f"FT.{command}") == "OK"
        assert call(node, "FT.SEARCH current * LIMIT 0 0") == [total]
    with pytest.raises(redis.ResponseError, match="Alias already exists"):
        call(node, "FT.ALIASADD current boats")
    assert call(node, "FT.ALIASDEL current") == "OK"
    with pytest.raises(redis.ResponseError, match="no such index"):
        call(node, "FT.SEARCH current *")


def test_profile_counts_the_matches_of_each_clause(node: Peer) -> None:
    def outline(clause: list[Any]) -> list[Any]:
        fields = dict(zip(clause[::2], clause[1::2], strict=True))
        children = map(outline, fields.get("Child iterators", []))
        return [fields.get("Term", fields["Type"]), fields["Estimated number of matches"], *children]

    for option, union in (("", "[UNION 2 [grey 1] [otter 1]]"), ("LIMITED", "[UNION 2]")):
        _, (_, [shard], _, _) = call(
            node, f"FT.PROFILE boats SEARCH {option} QUERY '(grey|otter) heron' VERBATIM"
        )
        root = shard[shard.index("Iterators profile") + 1]
        assert render(outline(root)) == f"[INTERSECT 1 {union} [heron 2]]"


@pytest.mark.parametrize(
    ("expression", "numbers"),
    [
        ('startswith(@__key, "boat:1")', "1"),
        ("@year > 2000", "23"),
        ('@paint == "Teal"', "1"),
        ('@berth != "4.40,51.22"', "2"),
        ("!exists(@berth) || @year < 2000", "13"),
        ("@name > 1", ""),
        ('startswith(@name, "G")', "2"),
        ('@berth != "" || @year < 0', "12"),
        ('!startswith(@berth, "4.40")', "2"),
    ],
)
def test_filter_selects_the_documents_of_an_index(node: Peer, expression: str, numbers: str) -> None:
    call(node, f"FT.CREATE some PREFIX 1 boat: FILTER '{expression}' SCHEMA built AS year NUMERIC")
    try:
        wait_until_indexed(node)
        assert call(node, "FT.SEARCH some * NOCONTENT")[1:] == [f"boat:{number}" for number in numbers]
        definition = call(node, "FT.INFO some")[5]
        assert definition[definition.index("filter") + 1] == expression
    finally:
        call(node, "FT.DROPINDEX some")


def test_document_enters_and_leaves_a_filtered_index_and_alter_keeps_synonyms(node: Peer) -> None:
    call(node, "FT.CREATE crew ON JSON PREFIX 1 crew: FILTER @aboard SCHEMA $.aboard AS aboard TAG")
    call(node, "FT.SYNUPDATE crew ranks mate officer")
    call(node, "FT.ALTER crew SCHEMA ADD $.rank AS rank TEXT")
    wait_until_indexed(node)
    call(node, """JSON.SET crew:1 $ '{"rank":"mate","aboard":false}'""")
    for total in (0, 1, 0):
        assert call(node, "FT.SEARCH crew officer LIMIT 0 0") == [total]
        call(node, "JSON.TOGGLE crew:1 $.aboard")
    call(node, "FT.DROPINDEX crew")
    call(node, "FT.CREATE crew PREFIX 1 crew: SCHEMA rank TEXT")
    assert call(node, "FT.SYNDUMP crew") == []


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("AGGREGATE boats * APPLY @name*2 AS x", "Could not convert the string"),
        ("AGGREGATE boats * FILTER @name>2", "Could not convert the string"),
        ("AGGREGATE boats * APPLY strlen(@built) AS x", "expected a string"),
        ("AGGREGATE boats * APPLY upper(@berth) AS x", "consider using EXISTS if applicable for berth"),
        ("AGGREGATE boats * GROUPBY 1 @built REDUCE COLLECT 0", "reducer `COLLECT`"),
        ("HYBRID boats 3 SEARCH x VSIM @hull X1", "only two subqueries"),
        ("PROFILE boats AGGREGATE QUERY * WITHCURSOR", "does not support cursors"),
        ("PROFILE boats SEARCH LIMITED *", "QUERY keyword"),
        ("SEARCH bare lamp HIGHLIGHT", "NOHL"),
        ("SEARCH ports ghent HIGHLIGHT", "requires RETURN"),
        ("SEARCH ports north RETURN 1 quay HIGHLIGHT", "multi-value"),
        ("SEARCH boats otter WITHSCORES EXPLAINSCORE", "EXPLAINSCORE"),
        ("SYNUPDATE nothing group word", "no such index"),
        ("SYNDUMP nothing", "no such index"),
        ("CREATE shapes SCHEMA outline GEOSHAPE FLAT", "GEOSHAPE"),
        ("SPELLCHECK boats oter", "FT.SPELLCHECK"),
        ("DICTADD words otter", "FT.DICTADD"),
    ],
)
def test_command_is_refused_by_name(node: Peer, command: str, message: str) -> None:
    with pytest.raises(redis.ResponseError, match=message):
        call(node, f"FT.{command}")


def test_non_ascii_character_of_a_tag_may_be_escaped(node: Peer) -> None:
    call(node, "FT.CREATE towns PREFIX 1 town: SCHEMA name TAG")
    call(node, "HSET town:1 name Zürich")
    try:
        assert call(node, r"FT.SEARCH towns '@name:{Z\ürich}' NOCONTENT") == [1, "town:1"]
    finally:
        call(node, "FT.DROPINDEX towns DD")
