"""The JSON commands have the replies, errors and side effects that Redis documents."""

import re
from collections.abc import Iterator

import pytest
from differential.server import Server
from differential.wire import Frame, Wire

DOCUMENT = '{"a":[1,2.5,"x"],"n":2,"s":"é","t":true,"o":{"a":null,"n":0.5}}'
MISSING_KEY = "-ERR could not perform this operation on a key that doesn't exist"

# Each line has a command and its reply, and then the RESP3 reply if that differs. The key `k` starts with
# `DOCUMENT`. A bulk string is written as its content, and an error as its beginning.
CASES = {
    "get": f"""
        JSON.GET k -> {DOCUMENT}
        JSON.GET k $ -> [{DOCUMENT}]
        JSON.GET k ..n -> 2
        JSON.GET k NOESCAPE a[-1] -> "x"
        JSON.GET k $..n -> [2,0.5]
        JSON.GET k n .o["n"] n -> {{"n":2,".o[\\"n\\"]":0.5}}
        JSON.GET k n $.x -> {{"n":[2],"$.x":[]}}
        JSON.GET k $.o SPACE _ INDENT > NEWLINE / -> [/>{{/>>"a":_null,/>>"n":_0.5/>}}/]
        JSON.GET k $.a[?(@=~"(?i)^X$"||@>$.n)] -> [2.5,"x"]
        JSON.GET k x -> -ERR Path '$.x' does not exist
        JSON.GET k n x -> -ERR Path '$.x' does not exist
        JSON.GET k $[ -> -ERR invalid JSON path
        JSON.GET k INDENT -> -ERR syntax error
        JSON.GET none $ -> nil
        SET string 1 -> +OK
        JSON.GET string -> -WRONGTYPE
        JSON.MGET k none string $.n -> ([2] nil nil)
        JSON.MGET k k x -> (nil nil)
        JSON.MGET k . -> ({DOCUMENT})
    """,
    "set": """
        JSON.SET k $ 1 NX -> nil
        JSON.SET none $ 1 XX -> nil
        JSON.SET k $.new 1 XX -> nil
        JSON.SET k $.n 1 NX -> nil
        JSON.SET k $.x.y 1 -> nil
        JSON.SET k $.n.y 1 -> nil
        JSON.SET k o.new [] NX -> +OK
        JSON.SET k $..n -0 XX -> +OK
        JSON.GET k o -> {"a":null,"n":-0.0,"new":[]}
        JSON.SET k $.a[3] 1 -> -ERR index out of bounds
        JSON.SET k $..x 1 -> -ERR wrong static path
        JSON.SET none $.a 1 -> -ERR new objects must be created at the root
        JSON.SET k $ 1 NX XX -> -ERR syntax error
        JSON.SET k $ [1.5] FPHA FP16 -> -ERR syntax error
        JSON.SET k $ 1e999 -> -ERR invalid JSON: number out of range
        JSON.SET k $ "\\ud800" -> -ERR invalid JSON: invalid escape
        JSON.SET k $ NaN -> -ERR invalid JSON: expected value
        JSON.SET k . {"a":1,"b":1E2,"\\u0061":"\\/"} -> +OK
        JSON.GET k -> {"a":"/","b":100.0}
        SET string 1 -> +OK
        JSON.SET string $ 1 -> -WRONGTYPE
    """,
    "mset is atomic and sequential": """
        JSON.MSET k $.n 3 new $ {} k $.x.y 1 -> -ERR Path '$.x.y' does not exist
        JSON.MSET k $.n 3 new $ { -> -ERR invalid JSON
        JSON.MSET k $.n 3 new $.a 1 -> -ERR new objects
        JSON.MSET k $.n 3 new -> -ERR wrong number of arguments
        JSON.MGET k new n -> (2 nil)
        JSON.MSET k $.x {} new $ {} k $.x.y 1 new $.x 2 -> +OK
        JSON.MGET k new x -> ({"y":1} 2)
    """,
    "merge": """
        JSON.MERGE k $ {"a":null,"s":null,"t":{"x":null},"o":{"a":null,"b":1}} -> +OK
        JSON.MERGE k $.new 1 -> +OK
        JSON.MERGE k $.x.y 1 -> nil
        JSON.GET k -> {"n":2,"t":{},"o":{"n":0.5,"b":1},"new":1}
        JSON.MERGE none $.a 1 -> -ERR new objects
        JSON.MERGE new $ [1] -> +OK
    """,
    "merge with nested matches": """
        JSON.SET k $ {"child":{"n":1,"child":{"n":2,"child":3}}} -> +OK
        JSON.MERGE k $..child {"n":null,"seen":true} -> +OK
        JSON.GET k -> {"child":{"child":{"child":{"seen":true},"seen":true},"seen":true}}
        JSON.MERGE k $..child {"child":null} -> +OK
        JSON.GET k -> {"child":{"seen":true}}
    """,
    "mset reports the errors of a later path in the same key": """
        JSON.MSET k n 1 k n 2 k $.a[3] 1 -> -ERR index out of bounds
        JSON.MSET k n 1 k n 2 k $.o..x 1 -> -ERR wrong static path
        JSON.MSET k n 1 k o 2 k $.o.n 1 -> -ERR Path '$.o.n' does not exist
        JSON.MSET k n 1 k $.a[-1] 0 k $.a[?(@>$.n)] [] k $.a[1][0] 1 -> -ERR index out of bounds
        JSON.MSET k n 1 k $.a[-1] 0 k $.a[?(@>$.n)] [] -> +OK
        JSON.GET k a -> [1,[],0]
    """,
    "deleting the last child of the root deletes the key": """
        JSON.DEL k $.* -> :5
        EXISTS k -> :0
        JSON.SET k $ [[1]] -> +OK
        JSON.DEL k $[0][0] -> :1
        JSON.GET k -> [[]]
        JSON.FORGET k [-1] -> :1
        EXISTS k -> :0
        JSON.SET k $ [1] -> +OK
        JSON.ARRPOP k -> 1
        JSON.DEL k $.* -> :0
        JSON.MERGE k $ {"a":1} -> +OK
        JSON.MERGE k $ {"a":null} -> +OK
        JSON.GET k -> {}
    """,
    "every command applies to all matches of a recursive path": """
        JSON.SET k $ {"v":"oak","in":{"v":[4,"x"]},"on":{"v":true},"at":{"v":{"w":6}},"by":{"v":3}} -> +OK
        JSON.TYPE k $..v -> (string array boolean object integer) -> ((string array boolean object integer))
        JSON.STRAPPEND k $..v "en" -> (:5 nil nil nil nil)
        JSON.STRLEN k $..v -> (:5 nil nil nil nil)
        JSON.ARRAPPEND k $..v 5 6 -> (nil :4 nil nil nil)
        JSON.ARRINSERT k $..v 1 "y" "z" -> (nil :6 nil nil nil)
        JSON.ARRINDEX k $..v "x" -> (nil :3 nil nil nil)
        JSON.ARRTRIM k $..v 2 4 -> (nil :3 nil nil nil)
        JSON.ARRPOP k $..v 0 -> (nil "z" nil nil nil)
        JSON.ARRLEN k $..v -> (nil :2 nil nil nil)
        JSON.TOGGLE k $..v -> (nil nil :0 nil nil)
        JSON.OBJLEN k $..v -> (nil nil nil :1 nil)
        JSON.OBJKEYS k $..v -> (nil nil nil (w) nil)
        JSON.NUMINCRBY k $..v 4 -> [null,null,null,null,7] -> (nil nil nil nil :7)
        JSON.NUMMULTBY k $..v 2 -> [null,null,null,null,14] -> (nil nil nil nil :14)
        JSON.RESP k $..v -> (oaken (+[ x :5) +false (+{ w :6) :14)
        JSON.GET k ..w $..w -> {"..w":[6],"$..w":[6]}
        JSON.CLEAR k $..v -> :3
        JSON.MGET k none $..v -> (["oaken",[],false,{},0] nil)
        JSON.SET k $..v 1 -> +OK
        JSON.FORGET k $..v -> :5
        JSON.GET k -> {"in":{},"on":{},"at":{},"by":{}}
    """,
    "paths select and update the items of a catalogue": """
        JSON.SET k $ {"shop":{"teas":[{"id":"Assam","g":90,"re":"^A"},{"id":"shou","g":40,"tags":[]}]}} -> +OK
        JSON.MERGE k $.shop {"pots":[{"id":"clay","g":700,"tags":["red"]}]} -> +OK
        JSON.GET k $.shop["teas"][*].id -> ["Assam","shou"]
        JSON.GET k $.shop.teas.[1].g -> [40]
        JSON.GET k ['shop']["pots"][0].id -> "clay"
        JSON.GET k $..teas[:1].id -> ["Assam"]
        JSON.GET k $..teas[:].g -> [90,40]
        JSON.GET k $..[?(@.g<100&&@.id!="Assam")].id -> ["shou"]
        JSON.GET k $..[?(@.id=~"(?i)^[as]")].g -> [90,40]
        JSON.GET k $.shop.teas[?(@.id=~@.re)].id -> ["Assam"]
        JSON.NUMINCRBY k $..g -10 -> [80,30,690] -> (:80 :30 :690)
        JSON.SET k $.shop.*[?(@.g<100)].g 50 -> +OK
        JSON.ARRAPPEND k $.shop.*[?(@.g>=50)].tags "new" -> (:1 :2)
        JSON.GET k $..[*].tags -> [["new"],["red","new"]]
    """,
    "writes keep the TTL": """
        PEXPIREAT k 4102444800000 -> :1
        JSON.SET k $ {} -> +OK
        JSON.MERGE k $ {"a":1} -> +OK
        JSON.MSET k $ [] -> +OK
        JSON.ARRAPPEND k $ 1 -> (:1)
        PEXPIRETIME k -> :4102444800000
    """,
    "delete and clear": f"""
        JSON.DEL k $..a -> :2
        JSON.FORGET k x -> :0
        JSON.CLEAR k $.* -> :2
        JSON.GET k -> {{"n":0,"s":"é","t":true,"o":{{}}}}
        JSON.DEL k -> :1
        JSON.DEL k -> :0
        JSON.CLEAR k -> {MISSING_KEY}
    """,
    "types and lengths": f"""
        TYPE k -> +ReJSON-RL
        JSON.TYPE k -> object -> (object)
        JSON.TYPE k $.a.* -> (integer number string) -> ((integer number string))
        JSON.TYPE k x -> nil -> (nil)
        JSON.TYPE none $ -> nil -> (nil)
        JSON.STRLEN k $.* -> (nil nil :2 nil nil)
        JSON.STRLEN k n -> -WRONGTYPE wrong type of path value - expected string but found integer
        JSON.STRLEN none -> nil
        JSON.STRLEN none $ -> {MISSING_KEY}
        JSON.ARRLEN k a -> :3
        JSON.ARRLEN k x -> -ERR Path '$.x' does not exist
        JSON.OBJLEN k -> :5
        JSON.OBJLEN k x -> nil
        JSON.OBJKEYS k $['o','n'] -> ((a n) nil)
        JSON.OBJKEYS k . extra -> -ERR wrong number of arguments
        JSON.RESP k o -> (+{{ a nil n 0.5) -> (+{{ a nil n ,0.5)
        JSON.RESP k $['t','n'] -> (+true :2)
        JSON.DEBUG MEMORY k $.a -> (:11)
        JSON.DEBUG MEMORY none -> :0
    """,
    "numbers, strings and booleans": f"""
        JSON.NUMINCRBY k $..n 1 -> [3,1.5] -> (:3 ,1.5)
        JSON.NUMMULTBY k $.a.* 2 -> [2,5.0,null] -> (:2 ,5 nil)
        JSON.NUMPOWBY k n 2 -> 9 -> (:9)
        JSON.NUMMULTBY k $..n 1e308 -> -ERR result is not a number
        JSON.NUMINCRBY k s 1 -> -ERR Path '$.s' does not exist or not a number
        JSON.NUMINCRBY k n "1" -> -WRONGTYPE
        JSON.NUMINCRBY none $ 1 -> {MISSING_KEY}
        JSON.STRAPPEND k s "x" -> :3
        JSON.STRAPPEND k s 1 -> -WRONGTYPE
        JSON.STRAPPEND k "x" -> -ERR Path '$' does not exist or not a string
        JSON.TOGGLE k t -> false
        JSON.TOGGLE k $['t','n'] -> (:1 nil)
    """,
    "arrays": """
        JSON.ARRAPPEND k a 1 {"x":1,"y":2} -> :5
        JSON.ARRINSERT k $..a -5 0 -> (:6 nil)
        JSON.ARRINSERT k a 6 null -> :7
        JSON.ARRINSERT k a 8 0 -> -ERR index out of bounds
        JSON.ARRINSERT k a -9223372036854775808 0 -> -ERR index out of bounds
        JSON.ARRINDEX k a 1 -> :1
        JSON.ARRINDEX k a 1.0 -> :-1
        JSON.ARRINDEX k a 1 2 -> :4
        JSON.ARRINDEX k a 1 2 4 -> :-1
        JSON.ARRINDEX k $..a {"y":2,"x":1} -> (:5 nil)
        JSON.ARRPOP k a -> null
        JSON.ARRPOP k $.a -99 -> (0)
        JSON.ARRTRIM k a 1 2 -> :2
        JSON.GET k a -> [2.5,"x"]
        JSON.ARRTRIM k a 2 9 -> :0
        JSON.ARRPOP k a -> nil
        JSON.ARRPOP k -> -ERR Path '$' does not exist or not an array
    """,
    "transactions and scripts": """
        MULTI -> +OK
        JSON.SET k n 5 -> +QUEUED
        EVAL return(redis.call('JSON.NUMINCRBY',KEYS[1],'$.n',1)) 1 k -> +QUEUED
        EXEC -> (+OK [6])
        EVAL_RO return(redis.call('JSON.DEL',KEYS[1])) 1 k -> -ERR Write commands are not allowed
    """,
    "access control": """
        ACL SETUSER json on nopass +@json -@write ~k -> +OK
        ACL DRYRUN json JSON.MGET k k $.n -> +OK
        ACL DRYRUN json JSON.MGET k other $ -> User json has no permissions to access the 'other' key
        ACL DRYRUN json JSON.DEL k -> User json has no permissions to run the 'json.del' command
        ACL DELUSER json -> :1
        COMMAND GETKEYS JSON.MSET a $ 1 b $ 2 -> (a b)
    """,
}


@pytest.fixture
def wire(subject: Server) -> Iterator[Wire]:
    """A connection to a node whose only key is `k`."""
    with subject.connect() as connection:
        _send(connection, "FLUSHALL")
        _send(connection, f"JSON.SET k $ {DOCUMENT}")
        yield connection
        _send(connection, "FLUSHALL")


def _send(wire: Wire, command: str) -> str:
    return _describe(wire.call(*command.encode().split()))


def _describe(frame: Frame) -> str:
    if frame.is_null:
        return "nil"
    if frame.kind == b"*":
        return f"({' '.join(map(_describe, frame))})"
    return (frame.text if frame.kind == b"$" else frame.kind + frame.text).decode()


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("case", CASES)
def test_replies(wire: Wire, case: str, resp: int) -> None:
    _send(wire, f"HELLO {resp}")
    for line in CASES[case].strip().splitlines():
        command, *replies = line.strip().split(" -> ")
        expected, reply = replies[-1 if resp == 3 else 0], _send(wire, command)
        assert (reply[: len(expected)] if re.match("-[A-Z]", expected) else reply) == expected, command


def test_only_commands_that_change_a_document_publish_an_event(subject: Server, wire: Wire) -> None:
    unchanged = ["SET k n 1 NX", "DEL k x", "TOGGLE k $.n", "ARRAPPEND k $.n 1", "CLEAR k s", "MERGE k $ {}"]
    changes = ["SET k n 1", "MSET k n 2", "MERGE k n 3", "NUMINCRBY k n 1", "NUMMULTBY k n 2", "TOGGLE k t"]
    changes += ['STRAPPEND k s "x"', "ARRAPPEND k a 1", "ARRINSERT k a 0 1", "ARRPOP k a", "ARRTRIM k a 0 0"]
    changes += ["CLEAR k o", "DEL k o", "SET k $ 1", "DEL k", "MERGE k $ 1"]
    with subject.connect() as listener:
        _send(listener, "SUBSCRIBE __keyspace@0__:k")
        _send(wire, "CONFIG SET notify-keyspace-events Kd")
        for command in unchanged + changes:
            _send(wire, f"JSON.{command}")
        wire.call(b"CONFIG", b"SET", b"notify-keyspace-events", b"")
        events = [frame.items[2].text.decode() for frame in listener.frames(len(changes))]
    assert events == [f"json.{command.split()[0].lower()}" for command in changes]


def test_reply_that_multiplies_the_document_is_rejected(wire: Wire) -> None:
    _send(wire, f'JSON.SET big $ ["{"x" * 1_000_000}"]')
    path = f"$[{'0,' * 999}0]"
    for command in (f"JSON.GET big {path}", f"JSON.MGET k big {path}", f"JSON.RESP big {path}"):
        assert _send(wire, command).startswith("-ERR the JSON reply is too large")


def test_growth_beyond_maxmemory_is_rejected(wire: Wire) -> None:
    _send(wire, f"JSON.SET k $ [{'0,' * 299}0]")
    _send(wire, "CONFIG SET maxmemory 20mb")
    reply = _send(wire, f'JSON.SET k $.* "{"x" * 100_000}"')
    _send(wire, "CONFIG SET maxmemory 0")
    assert (reply[:4], _send(wire, "JSON.GET k [0]")) == ("-OOM", "0")
