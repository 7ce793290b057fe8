"""Command sequences that test function libraries, grouped by topic."""

from collections.abc import Mapping

from differential.wire import Argv

SAMPLE_LIBRARY = b"""#!lua name=many
local function add(keys, args) return redis.call('INCRBY', keys[1], args[1] or 1) end
redis.register_function('add', add)
server.register_function{function_name = 'read', flags = {'no-writes'}, description = 'Reads a key',
    callback = function(keys) return redis.call('GET', keys[1]) end}
redis.register_function{function_name = 'lies', callback = add, flags = {'no-writes'}}
redis.register_function{function_name = 'all_flags', callback = function() return 'ran' end,
    flags = {'no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'}}
redis.register_function('echo', function(keys, args) return {#keys, keys, args} end)
redis.register_function('fails', function(keys) return redis.call('LPUSH', keys[1]) end)
redis.register_function('raises', function() error('on purpose') end)
redis.register_function('raises_table', function() error({err = 'MINE on purpose'}) end)
redis.register_function('returns_error', function() return redis.error_reply('MINE returned') end)
redis.register_function('three', function() redis.setresp(3) return redis.call('HGETALL', 'none') end)
redis.register_function('sets_global', function() a_global = 1 end)
redis.register_function('reads_global', function() return a_global end)
redis.register_function('reads_keys', function() return KEYS[1] end)
redis.register_function('registers', function() redis.register_function('late', function() end) end)
"""


def library(name: str, body: str) -> bytes:
    """Return the source code of a library."""
    return f"#!lua name={name}\n{body}".encode()


def function(name: str, result: object = 1) -> str:
    """Return Lua code that registers a function returning ``result``."""
    return f"redis.register_function('{name}', function() return {result} end)\n"


def load(name: str, body: str, *options: bytes) -> Argv:
    """Return the FUNCTION LOAD command for a library with this body."""
    return (b"FUNCTION", b"LOAD", *options, library(name, body))


LIST: Argv = (b"FUNCTION", b"LIST", b"WITHCODE")

# Library sources with invalid or unusual shebang lines.
SHEBANG_CASES = [
    b"",
    b"\n",
    b"return 1",
    b"return 1\n",
    b"#!",
    b"#!\n",
    b"#!lua",
    b"#!lua\n",
    b"#!lua\nredis.register_function('f', function() end)",
    b"#!lua name=\nx",
    b"#!lua name=a-b\nx",
    b"#!lua name=a b\nx",
    b"#!lua name=a name=b\nx",
    b"#!lua nom=a\nx",
    b"#!lua name=a flags=no-writes\nx",
    b"#!lua Name=ok\nredis.register_function('cased', function() end)",
    b"#!LUA name=big\nredis.register_function('big', function() end)",
    b"#!lua name='quoted'\nredis.register_function('quoted', function() end)",
    b"#!lua name=\"quoted\"\nredis.register_function('quoted', function() end)",
    b"#!lua name=\"open\nredis.register_function('open', function() end)",
    b"#!lua  name=spaces \nredis.register_function('spaces', function() end)",
    b"#!perl name=a\nx",
    b"#!lua name=a\r\nredis.register_function('returns', function() end)",
    b"#!lua name=\xff\nx",
]

# Library bodies, which run at load time.
BODIES = [
    "",
    "return 1",
    "x = ",
    "error('on purpose')",
    "error({err = 'MINE'})",
    "local t = nil; t.x = 1",
    "global = 1",
    "return undefined",
    "redis.call('GET', 'k')",
    "redis.pcall('GET', 'k')",
    "redis.setresp(3)",
    "redis.set_repl(redis.REPL_ALL)",
    "redis.breakpoint()",
    function("versions", "redis.REDIS_VERSION_NUM and 1"),
    "redis.register_function()",
    "redis.register_function('f')",
    "redis.register_function('f', 1)",
    "redis.register_function('f', function() end, 1)",
    "redis.register_function(1, function() end)",
    "redis.register_function({}, function() end)",
    "redis.register_function('', function() end)",
    "redis.register_function('a-b', function() end)",
    "redis.register_function(nil, function() end)",
    "redis.register_function('f', redis.sha1hex)",
    "redis.register_function{}",
    "redis.register_function{function_name = 'f'}",
    "redis.register_function{callback = function() end}",
    "redis.register_function{function_name = 1, callback = function() end}",
    "redis.register_function{function_name = {}, callback = function() end}",
    "redis.register_function{function_name = 'f', callback = 1}",
    "redis.register_function{function_name = 'f', callback = function() end, other = 1}",
    "redis.register_function{function_name = 'f', callback = function() end, [1] = 1}",
    "redis.register_function{function_name = 'f', callback = function() end, flags = 1}",
    "redis.register_function{function_name = 'f', callback = function() end, flags = {'nosuch'}}",
    "redis.register_function{function_name = 'f', callback = function() end, flags = {1}}",
    "redis.register_function{function_name = 'f', callback = function() end, flags = {a = 'no-writes'}}",
    "redis.register_function{function_name = 'f', callback = function() end, description = 1}",
    "redis.register_function{function_name = 'f', callback = function() end, description = {}}",
    function("twice") + function("twice"),
    function("before") + "error('after')",
    "pcall(redis.register_function, 'g')" + "\n" + function("caught"),
    "setmetatable(_G, {})",
    "redis.x = 1",
    "string.x = 1",
]

CONVERSATIONS: Mapping[str, list[Argv]] = {
    "first lines": [command for code in SHEBANG_CASES for command in ((b"FUNCTION", b"LOAD", code), LIST)],
    "bodies": [
        command
        for body in BODIES
        for command in (load("lib", body, b"REPLACE"), (b"FUNCTION", b"LIST"), (b"FUNCTION", b"FLUSH"))
    ],
    "load": [
        (b"FUNCTION", b"LOAD"),
        load("one", function("f")),
        load("one", function("g")),
        load("two", function("f")),
        load("two", function("F")),
        load("one", function("g", 2), b"replace"),
        (b"FCALL", b"f", b"0"),
        (b"FCALL", b"g", b"0"),
        # A failed load leaves the existing library unchanged.
        load("one", "error('x')", b"REPLACE"),
        load("one", function("F"), b"REPLACE"),
        (b"FCALL", b"g", b"0"),
        load("one", function("g"), b"REPLACE", b"REPLACE"),
        load("one", function("g"), b"JUNK"),
        (b"FUNCTION", b"LOAD", b"REPLACE"),
        LIST,
    ],
    "list": [
        (b"FUNCTION", b"LOAD", SAMPLE_LIBRARY),
        load("other", function("f")),
        load("Third", function("third")),
        *[
            (b"FUNCTION", b"LIST", *options)
            for options in [
                (),
                (b"WITHCODE",),
                (b"withcode", b"libraryname", b"MANY"),
                (b"LIBRARYNAME", b"*h*", b"WITHCODE"),
                (b"LIBRARYNAME", b"[a-n]*"),
                (b"LIBRARYNAME", b"none"),
                (b"LIBRARYNAME",),
                (b"LIBRARYNAME", b"a", b"LIBRARYNAME", b"b"),
                (b"WITHCODE", b"WITHCODE"),
                (b"LIBRARYNAME", b"WITHCODE"),
                (b"junk",),
            ]
        ],
        (b"FUNCTION", b"STATS"),
    ],
    "delete": [
        load("one", function("f")),
        load("two", function("g")),
        (b"FUNCTION", b"DELETE"),
        (b"FUNCTION", b"DELETE", b"none"),
        (b"FUNCTION", b"DELETE", b"ONE"),
        (b"FUNCTION", b"DELETE", b"one", b"two"),
        (b"FUNCTION", b"DELETE", b"one"),
        (b"FCALL", b"f", b"0"),
        (b"FCALL", b"g", b"0"),
        (b"FUNCTION", b"FLUSH", b"SYNC"),
        (b"FUNCTION", b"FLUSH", b"SYNC", b"ASYNC"),
        (b"FUNCTION", b"FLUSH", b"junk"),
        (b"FCALL", b"g", b"0"),
        (b"FUNCTION", b"STATS"),
        (b"FUNCTION", b"NOSUCH"),
        (b"FUNCTION",),
    ],
    "calls": [
        (b"FUNCTION", b"LOAD", SAMPLE_LIBRARY),
        (b"SET", b"k", b"5"),
        *[
            (command, *args)
            for command in (b"FCALL", b"FCALL_RO")
            for args in [
                (b"add", b"1", b"k", b"2"),
                (b"ADD", b"1", b"k"),
                (b"read", b"1", b"k"),
                (b"lies", b"1", b"k"),
                (b"all_flags", b"0"),
                (b"echo", b"2", b"a", b"b", b"c", b"d"),
                (b"echo", b"0"),
                (b"echo", b"3", b"a"),
                (b"echo", b"-1", b"a"),
                (b"echo", b"x", b"a"),
                (b"echo", b"99999999999999999999", b"a"),
                (b"echo",),
                (b"none", b"0"),
                (b"none", b"x"),
                (b"fails", b"1", b"k"),
                (b"raises", b"0"),
                (b"raises_table", b"0"),
                (b"returns_error", b"0"),
                (b"three", b"0"),
                (b"sets_global", b"0"),
                (b"reads_global", b"0"),
                (b"reads_keys", b"1", b"k"),
                (b"registers", b"0"),
            ]
        ],
        (b"EVAL", b"return redis.call('FCALL', 'read', 1, 'k')", b"1", b"k"),
        (b"EVAL", b"return redis.call('FUNCTION', 'LIST')", b"0"),
        (b"EVAL", b"redis.register_function('f', function() end)", b"0"),
        (b"MULTI",),
        (b"FCALL", b"add", b"1", b"k", b"1"),
        (b"FCALL", b"none", b"0"),
        (b"FUNCTION", b"DELETE", b"many"),
        (b"FCALL", b"add", b"1", b"k", b"1"),
        (b"EXEC",),
    ],
    "memory": [
        (b"FUNCTION", b"LOAD", SAMPLE_LIBRARY),
        (b"SET", b"k", b"5"),
        (b"CONFIG", b"SET", b"maxmemory", b"1"),
        *[(b"FCALL", name, b"1", b"k") for name in (b"add", b"read", b"lies", b"all_flags", b"echo")],
        *[(b"FCALL_RO", name, b"1", b"k") for name in (b"read", b"all_flags", b"echo")],
        load("one", function("f")),
        (b"FUNCTION", b"DELETE", b"many"),
        (b"CONFIG", b"SET", b"maxmemory", b"0"),
    ],
}


def restore_commands(payload: bytes) -> list[Argv]:
    """Return FUNCTION RESTORE cases for a payload with the libraries ``one`` (``f``) and ``two`` (``g``)."""
    restore: Argv = (b"FUNCTION", b"RESTORE")
    damaged = payload[:-1] + bytes([payload[-1] ^ 1])
    return [
        (*restore, payload),
        LIST,
        # Leave only one conflict: with two, the one named in the error depends on hash table order.
        (b"FUNCTION", b"DELETE", b"two"),
        (*restore, payload),
        (*restore, payload, b"append"),
        LIST,
        load("one", function("f", 10), b"REPLACE"),
        load("three", function("h", 30)),
        (b"FCALL", b"f", b"0"),
        (*restore, payload, b"REPLACE"),
        (b"FCALL", b"f", b"0"),
        LIST,
        (*restore, payload, b"FLUSH"),
        (b"FCALL", b"h", b"0"),
        LIST,
        # A function in the payload already belongs to a different library.
        (b"FUNCTION", b"DELETE", b"one"),
        (b"FUNCTION", b"DELETE", b"two"),
        load("three", function("f", 30)),
        (*restore, payload),
        (*restore, payload, b"REPLACE"),
        LIST,
        (b"FCALL", b"f", b"0"),
        (*restore, payload, b"FLUSH"),
        LIST,
        (*restore, payload, b"junk"),
        (*restore, payload, b"FLUSH", b"APPEND"),
        (*restore, damaged, b"FLUSH"),
        (*restore, b"", b"FLUSH"),
        (*restore, b"junk"),
        restore,
        LIST,
    ]
