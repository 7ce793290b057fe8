"""The vector set commands reply as Redis 8.8 does."""

import random
from collections.abc import Iterator

import pytest
from differential.server import Server
from differential.vector_sets import QUANTIZATIONS, check_replies, parse_commands, random_vector
from differential.wire import Argv, Wire

EXAMPLES = """
VADD q VALUES 3 1 2 3 a ; VADD q VALUES 3 -1 2 0.5 b SETATTR '{"x":1}' ; VADD q VALUES 3 0 0 0 z CAS
VINFO q ; TYPE q ; VCARD q ; VDIM q ; VEMB q a ; VEMB q a RAW ; VEMB q z RAW ; VEMB q z ; VEMB q no
VEMB no no ; VEMB q a foo ; VEMB q a raw x ; VEMB q a raw raw ; VLINKS q a x ; VLINKS q no ; VLINKS no no
VLINKS q a withscores x ; VSIM q ELE a ; VSIM q ELE a WITHSCORES WITHATTRIBS ; VSIM q ELE a WITHSCORES
VSIM q ELE a WITHATTRIBS ; VSIM q VALUES 3 1 2 3 WITHSCORES COUNT 2 ; VSIM q VALUES 2 1 2
VADD n VALUES 3 1 2 3 a NOQUANT M 5 ; VADD n VALUES 3 1 2 3 b ; VADD n VALUES 3 1 2 3 b NOQUANT
VADD n VALUES 2 1 2 b ; VADD n VALUES 2 1 2 b NOQUANT M 5 ; VADD n REDUCE 3 VALUES 4 1 2 3 4 b NOQUANT M 5
VADD q REDUCE 3 VALUES 3 1 2 3 k ; VADD q REDUCE 2 VALUES 3 1 2 3 k ; VINFO n ; VEMB n a RAW
VADD b VALUES 3 1 -2 0 a BIN ; VADD b VALUES 3 1 2 3 b BIN ; VEMB b a ; VINFO b ; VSIM b ELE a WITHSCORES
VADD r REDUCE 3 VALUES 5 1 2 3 4 5 a ; VINFO r ; VDIM r ; VEMB r a ; VADD r VALUES 5 1 2 3 4 5 b
VADD r VALUES 3 1 2 3 c ; VADD r REDUCE 2 VALUES 5 1 2 3 4 5 b ; VADD r REDUCE 3 VALUES 4 1 2 3 4 b
VSIM r VALUES 3 1 2 3 WITHSCORES ; VSIM r VALUES 5 1 2 3 4 5 WITHSCORES ; VSIM r VALUES 4 1 2 3 4
VSIM r ELE a WITHSCORES ; VSIM r REDUCE 3 VALUES 5 1 2 3 4 5
VADD square REDUCE 2 VALUES 2 1 5 a ; VSIM square ELE a WITHSCORES
VADD e REDUCE 5 VALUES 2 1 2 a ; VADD e REDUCE 0 VALUES 2 1 2 a ; VADD e REDUCE x VALUES 2 1 2 a
VADD e REDUCE 1 VALUES ; VADD e VALUES 0 a b ; VADD e VALUES 2 1 2 ; VADD e VALUES 2 1
VADD e VALUES 2 1 x a ; VADD e VALUES 2 1 nan a ; VADD e FP32 abc a ; VADD e FP32 '' a ; VADD e FOO 1 1 a
VADD e VALUES 65536 1 a ; VADD e VALUES 1 1 a EF 0 ; VADD e VALUES 1 1 a EF 1000001
VADD e VALUES 1 1 a EF ; VADD e VALUES 1 1 a M 3 ; VADD e VALUES 1 1 a M 4097 ; VADD e VALUES 1 1 a SETATTR
VADD e VALUES 1 1 a foo ; EXISTS e ; VADD wide VALUES 1 1 a M 4096 EF 1000000 ; VINFO wide
VADD e VALUES 1 1 a ; VADD e VALUES 1 1 a ; VADD e VALUES 1 1 b SETATTR nojson ; VADD e VALUES 1 2 b
VGETATTR e b ; VADD e VALUES 1 2 b SETATTR '' ; VGETATTR e b ; VSETATTR e b x ; VINFO e ; VSETATTR e no x
VSETATTR no no x ; VSETATTR e b '' ; VGETATTR e b ; VGETATTR no b ; VREM e no ; VREM no no ; VISMEMBER e a
VISMEMBER no a ; VREM e a ; VRANDMEMBER e ; VRANDMEMBER e -3 ; VRANDMEMBER e 3 ; VREM e b ; EXISTS e
VCARD no ; VDIM no ; VINFO no ; VSIM no ELE a WITHSCORES ; VSIM no VALUES 1 x ; VSIM q ELE no ; VSIM q FOO no
VSIM q VALUES 3 1 2 ; VSIM q FP32 abc ; VSIM q ELE a COUNT 0 ; VSIM q ELE a COUNT 99999999999
VSIM q ELE a COUNT ; VSIM q ELE a EF 0 ; VSIM q ELE a EF 1000001 ; VSIM q ELE a EPSILON 0
VSIM q ELE a EPSILON 5 ; VSIM q ELE a EPSILON 0.2 ; VSIM q ELE a EPSILON 0.3 TRUTH ; VSIM q ELE a foo
VSIM q ELE a FILTER-EF 0 ; VSIM q ELE a FILTER-EF 99999999999 ; VSIM q ELE a FILTER 1 NOTHREAD
VSIM q ELE a FILTER 0 WITHSCORES ; VRANDMEMBER no ; VRANDMEMBER no 1 ; VRANDMEMBER q 0 ; VRANDMEMBER q x
VRANDMEMBER q 1 2 ; VRANGE q - + ; VRANGE q - + 0 ; VRANGE q - + -1 ; VRANGE q - + x ; VRANGE q + -
VRANGE q - - ; VRANGE q + + ; VRANGE q (a [z 1 ; VRANGE q [z [a ; VRANGE q (b (b ; VRANGE q [b [b
VRANGE q a + ; VRANGE q - b ; VRANGE q [ + ; VRANGE q -x + ; VRANGE q - + 1 1 ; VRANGE no - + ; VRANGE no x +
SET s v ; VRANGE s - + 0 ; VRANGE s x + ; VRANDMEMBER s x ; VRANDMEMBER s 0 ; VRANDMEMBER s ; VSIM s ELE a foo
VADD s VALUES 1 1 a foo ; VADD s VALUES 1 1 a ; VEMB s a x ; VEMB s a ; VLINKS s a x ; VLINKS s a ; VCARD s
VDIM s ; VINFO s ; VREM s a ; VSETATTR s a x ; VGETATTR s a ; VISMEMBER s a ; GET q
"""
ATTRIBUTES = (
    rb'{"o":{"n":"}"}, "n":5,"s":"abc","d":"5","t":true,"z":null,"a":[1,"abc",true,null,[2]],"a-b":1}',
    rb'{ "n" : -2.5e0 , "s" : "a\"b\n\u00e9" , "d" : "" , "t" : false , "z" : 0 , "a" : [ ] , "n" : 6 }',
    *(b'{"n":1', b'{"n":1 junk', b'{"s":junk,"n":1}', b'{"s":1 "n":1}', b'{"n":+1}', b'{"n":1e}', b"[1]"),
    *(b'{"t":truex}', b'{"s":"a', b'{"a":[1,]}', b'{"a":[1,,],"n":1}', b'{"a":[{},1]}', b'{"o":{]},"n":1}'),
)
OPERANDS = (
    *(".n", ".n", ".s", ".d", ".t", ".z", ".a", ".o", ".a-b", ".missing", " null ", "0", "1", "-1", "2", "5"),
    *("2.5", "1e2", '"abc"', "'b'", '""', '"5"', '" 5"', '"0x10"', '"u00e9"', "[]", '[1, "abc",]', "[-2.5]"),
)
OPERATORS = ("+", "-", "*", "/", "%", "**", "<", "<=", ">", ">=", "==", "!=", "in", "and", "&&", "or", "||")
NOISE = ("(", ")", "!", "not", "[", "]", ",", '"', "\\", ".", "e", "-", "=", "#", "true", "\t", "\0", "")


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def wires(request: pytest.FixtureRequest, subject: Server, redis_88: Server) -> Iterator[tuple[Wire, Wire]]:
    with subject.connect(resp=request.param) as ours, redis_88.connect(resp=request.param) as theirs:
        check_replies(ours, theirs, [(b"FLUSHALL",)])
        yield ours, theirs
        check_replies(ours, theirs, [(b"FLUSHALL",)])


def test_examples_and_errors_match_redis(wires: tuple[Wire, Wire]) -> None:
    check_replies(*wires, parse_commands(EXAMPLES))


@pytest.mark.parametrize("quantization", QUANTIZATIONS)
@pytest.mark.parametrize("reduce", [(), (b"REDUCE", b"40")], ids=["full", "reduced"])
def test_random_commands_match_redis(wires: tuple[Wire, Wire], quantization: bytes, reduce: Argv) -> None:
    rng = random.Random(1)
    commands: list[Argv] = []
    for _ in range(150):
        name, other = (b"e%d" % rng.randrange(20) for _ in range(2))
        vector, attributes = random_vector(rng, 70), rng.choice([(), (b"SETATTR", b'{"n":1}')])
        # Binary vectors often have equal scores, whose order is unspecified.
        search = (b"VSIM", b"k", *vector, b"WITHSCORES", b"WITHATTRIBS", b"TRUTH", b"COUNT", b"3")
        commands += [
            (b"VADD", b"k", *reduce, *vector, name, quantization, *attributes),
            rng.choice([(b"VREM", b"k", other), (b"VSETATTR", b"k", other, rng.choice([b"", b"{}"]))]),
            (b"VEMB", b"k", name, *rng.choice([(), (b"RAW",)])),
            rng.choice([(b"VGETATTR", b"k", other), (b"VINFO", b"k"), (b"VRANGE", b"k", b"(" + other, b"+")]),
            (b"VISMEMBER", b"k", other) if quantization == b"BIN" else search,
        ]
    assert not any(reply.is_error for reply in check_replies(*wires, commands))


def _expression(rng: random.Random, depth: int) -> list[str]:
    if depth == 0 or rng.random() < 0.2:
        return [rng.choice(OPERANDS)]
    tokens = [*_expression(rng, depth - 1), rng.choice(OPERATORS), *_expression(rng, depth - 1)]
    return rng.choice([tokens, tokens, ["(", *tokens, ")"], ["not", *tokens], ["!", "(", *tokens, ")"]])


def test_random_filter_expressions_match_redis(wires: tuple[Wire, Wire]) -> None:
    rng = random.Random(wires[0].call(b"GET", b"missing").raw)
    commands: list[Argv] = [
        (b"VADD", b"k", b"VALUES", b"2", b"10", b"%d" % index, b"e%d" % index, b"SETATTR", attributes)
        for index, attributes in enumerate(ATTRIBUTES)
    ]
    for _ in range(2_000):
        tokens = _expression(rng, rng.randrange(4))
        if rng.random() < 0.3:
            at = rng.randrange(len(tokens) + 1)
            tokens[at : at + rng.randrange(2)] = [rng.choice(NOISE)]
        text = rng.choice([" ", " ", ""]).join(tokens).encode()
        commands.append(
            (b"VSIM", b"k", b"ELE", b"e0", b"COUNT", b"99", b"TRUTH", b"NOTHREAD", b"FILTER", text)
        )
    replies = check_replies(*wires, commands)
    assert sum(reply.is_error for reply in replies) > 200
    assert sum(bool(reply.items) for reply in replies) > 200


def test_cases_that_redis_mishandles_find_the_element(wires: tuple[Wire, Wire]) -> None:
    commands = """
    VADD k REDUCE 2 VALUES 2 1 5 a SETATTR '{"z":null}'
    VSIM k VALUES 2 1 5 EPSILON 0.001 ; VSIM k ELE a FILTER '(.z == null)'
    """
    for reply in wires[0].exchange(parse_commands(commands))[1:]:
        assert [item.text for item in reply] == [b"a"]


def test_vrandmember_samples_distinct_or_repeated_elements(wires: tuple[Wire, Wire]) -> None:
    names = {b"e%d" % index for index in range(8)}
    for wire in wires:
        wire.exchange([(b"VADD", b"k", b"VALUES", b"1", b"1", name) for name in names])
        for count, distinct_count in [(b"3", 3), (b"100", 8), (b"-2000", 8)]:
            sample = {item.text for item in wire.call(b"VRANDMEMBER", b"k", count)}
            assert sample <= names
            assert len(sample) == distinct_count


def test_vlinks_has_the_same_bottom_layer(wires: tuple[Wire, Wire]) -> None:
    check_replies(*wires, parse_commands("VADD k VALUES 2 1 0 a BIN ; VADD k VALUES 2 1 1 b BIN"))
    for options in [(), (b"WITHSCORES",)]:
        ours, theirs = (wire.call(b"VLINKS", b"k", b"a", *options).items[-1] for wire in wires)
        assert ours == theirs


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ((b"VADD", b"k", b"VALUES", b"2", b"1", b"inf", b"a"), b"ERR invalid vector specification"),
        ((b"VADD", b"k", b"FP32", b"\xff" * 4, b"a"), b"ERR invalid vector specification"),
        (
            (b"VADD", b"k", b"FP32", bytes(4 * 65_537), b"a"),
            b"ERR invalid vector specification, the limit is 65536 dimensions",
        ),
        (
            (b"VADD", b"k", b"VALUES", b"9223372036854775807", b"1", b"a"),
            b"ERR invalid vector specification, the limit is 65536 dimensions",
        ),
        ((b"VADD", b"k", b"REDUCE", b"257", b"FP32", bytes(4 << 16), b"a"), b"ERR the projection is too"),
        ((b"VADD", b"k", b"REDUCE", b"256", b"FP32", bytes(4 << 16), b"a"), b"OOM"),
        ((b"VSIM", b"set", b"ELE", b"a", b"FILTER", b".n+" * 300_000 + b"1"), b"ERR VSIM exceeded search-"),
        (
            (b"VSIM", b"set", b"ELE", b"a", b"FILTER", b"1" * (2 << 20)),
            b"ERR the FILTER expression is longer",
        ),
        ((b"VRANDMEMBER", b"set", b"-9223372036854775808"), b"ERR value is out of range"),
        (
            (b"VLOADCHUNK", b"k", b"0", b"\x02\x02"),
            b"ERR invalid chunk: a chunk of a vector set is truncated",
        ),
        ((b"VLOADCHUNK", b"k", b"1", b""), b"ERR invalid chunk: the position"),
        ((b"VLOADCHUNK", b"set", b"0", b""), b"ERR invalid chunk: the position"),
    ],
    ids=lambda value: value.decode() if isinstance(value, bytes) else "",
)
def test_excessive_input_is_refused_without_evicting(subject: Server, command: Argv, error: bytes) -> None:
    settings = (b"maxmemory", b"maxmemory-policy", b"search-timeout")
    with subject.connect() as wire:
        defaults = [item.text for item in wire.call(b"CONFIG", b"GET", *settings)]
        wire.call(b"FLUSHALL")
        wire.call(
            b"VADD", b"set", b"VALUES", b"1", b"1", b"a", b"SETATTR", b'{"s":"%s","n":1}' % (b"x" * 9999)
        )
        limits = parse_commands("CONFIG SET maxmemory 60mb maxmemory-policy allkeys-lru search-timeout 1")
        replies = wire.exchange([*limits, command, (b"CONFIG", b"SET", *defaults), (b"KEYS", b"*")])
        wire.call(b"FLUSHALL")
    assert replies[1].text.startswith(error)
    assert [item.text for item in replies[3]] == [b"set"]
