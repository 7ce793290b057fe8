"""Seeded random Lua scripts that cover all value types, the Lua and server APIs, and failing commands."""

import random
from collections.abc import Callable, Sequence

from differential.wire import Argv

ExpressionFactory = Callable[[], str]

DEPTH_MAX = 4
SCRIPTS_PER_SEED = 25

# Whitespace-separated tokens to choose from.
NUMBERS = """
    0 1 2 3 -1 7 255 -128 1.5 -0.25 -0 0.1 1/3 1e15 1e16 1e100 123456789012 2^31 -2^31 2^32 2^53 2^63 -2^63
    1/0 -1/0 0/0 -(0/0) 0x1F math.pi
"""
STRINGS = r"""
    '' 'a' 'text' '10' '-3.5' '\0327\032' '0x10' '1e3' 'nan' 'a\032b\032c' 'key=value' '%d' '\0' 'a\0b'
    '\255\254' '\195\169' '\r\n' '"\\/' '[1,2]' '{"a":1}'
    KEYS[1] ARGV[1] string.rep('x',40) string.rep('ab',200)
"""
PATTERNS = r"'.' '%a+' '(%w)(%w)' '^%s*(.-)%s*$' '[^a-c]' '%d*' '()' 'x-$' '%f[%w]%w+' '%' '%b()' '('"
FORMATS = "%d %5.2f %g %.17g %x %o %c %e %i %u %+d %05d %s %q %10.3s %-5s| %% %y"
LAYOUTS = "b B h H i I l L i3 I5 f d s x c3 c9 > < !4 ="
FIELDS = "a b ok err map set double big_number verbatim_string"
SCALARS = "0 1 -1 'f' 'member' 3.5 ARGV[1]"
STRUCT_VALUES = "0 1 2 3 -1 7 255 -128 1.5 'text'"

# `k` is a key, `v` a value.
COMMANDS = [
    *("GET k", "SET k v", "INCRBY k v", "APPEND k v", "STRLEN k", "GETRANGE k v v", "MGET k k", "DEL k"),
    *("RPUSH k v", "LRANGE k v v", "LPOP k", "HSET k v v", "HGET k v", "HGETALL k", "HINCRBYFLOAT k v v"),
    *("SADD k v", "SMEMBERS k", "SISMEMBER k v", "ZADD k v v", "ZSCORE k v", "ZRANGE k v v", "ZINCRBY k v v"),
    *("TYPE k", "EXISTS k", "PING", "ECHO v", "NOSUCH k", "GET", "MULTI", "LMPOP 1 k LEFT"),
]


class ScriptGenerator:
    """Generates random scripts, deterministically for a given seed."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._depth = 0
        number, string, value, table, pick = (
            self.number,
            self.string,
            self.value,
            self.table,
            self._pick_token,
        )
        self._numbers: Sequence[ExpressionFactory] = (
            lambda: f"({number()} {pick('+ - * / % ^')} {number()})",
            lambda: f"math.{pick('floor ceil abs sqrt exp deg')}({number()})",
            lambda: f"math.{pick('fmod max min pow')}({number()}, {number()})",
            lambda: f"(function() math.randomseed({number()}) return math.random(1000) end)()",
            lambda: f"#{string()}",
            lambda: f"#{table()}",
            lambda: f"tonumber({string()})",
            lambda: f"tonumber({string()}, {self._random.randint(2, 36)})",
            lambda: f"bit.{pick('bnot tobit bswap')}({number()})",
            lambda: f"bit.{pick('band bor bxor lshift rshift arshift rol ror')}({number()}, {number()})",
            lambda: f"select('#', {value()}, {value()})",
        )
        self._strings: Sequence[ExpressionFactory] = (
            lambda: f"({string()} .. {value()})",
            lambda: f"string.{pick('upper lower reverse')}({string()})",
            lambda: f"string.sub({string()}, {number()}, {number()})",
            lambda: f"string.format('{self._pick_token(FORMATS)}', {value()})",
            lambda: f"(string.gsub({string()}, {self._pick_token(PATTERNS)}, {string()}))",
            lambda: f"string.char({self._random.randint(0, 260)}, 65)",
            lambda: f"tostring({number()})",
            lambda: f"table.concat({table()}, {string()})",
            lambda: f"redis.sha1hex({string()})",
            lambda: f"bit.tohex({number()}, {self._random.randint(-9, 9)})",
            lambda: f"cjson.encode({value()})",
            lambda: f"cmsgpack.pack({value()}, {value()})",
            lambda: f"type({value()})",
        )
        self._results: Sequence[ExpressionFactory] = (
            lambda: f"{value()}, {value()}",
            lambda: f"{value()} {pick('== ~= < <= and or')} {value()}",
            lambda: f"string.format('%.17g', {number()})",
            lambda: f"string.find({string()}, {self._pick_token(PATTERNS)}, {number()})",
            lambda: f"string.match({string()}, {self._pick_token(PATTERNS)})",
            lambda: f"string.byte({string()}, 1, 5)",
            lambda: f"math.{pick('modf frexp')}({number()})",
            lambda: f"{pick('unpack next')}({table()})",
            lambda: f"{pick('cjson.decode cmsgpack.unpack')}({string()})",
            lambda: f"cjson.decode(cjson.encode({table()}))",
            lambda: f"cmsgpack.unpack(cmsgpack.pack({value()}, {table()}))",
            self._struct,
            *[self._call] * 4,
        )

    def script(self) -> str:
        """Return a script that evaluates several expressions and returns their results or errors."""
        lines = ["redis.setresp(3)"] if self._random.random() < 0.3 else []
        for _ in range(self._random.randint(1, 4)):
            lines.append(f"r[#r + 1] = {{pcall(function() return {self._one_of(self._results)()} end)}}")
        last = "r" if self._random.random() < 0.8 else self._one_of(self._results)()
        return "\n".join(["local r = {}", *lines, f"return {last}"])

    def value(self) -> str:
        """Return an expression of any type."""
        kinds: Sequence[ExpressionFactory] = (
            self.number,
            self.number,
            self.string,
            self.string,
            self.table,
            self._constant,
        )
        return self._one_of(kinds)()

    def number(self) -> str:
        """Return an expression that usually evaluates to a number."""
        return self._leaf_or(NUMBERS, self._numbers)

    def string(self) -> str:
        """Return an expression that usually evaluates to a string."""
        return self._leaf_or(STRINGS, self._strings)

    def table(self) -> str:
        """Return a table constructor, possibly with holes, named fields or nested tables."""
        if self._depth >= DEPTH_MAX:
            return "{}"
        self._depth += 1
        items = [self._item() for _ in range(self._random.randint(0, 5))]
        self._depth -= 1
        return "{" + ", ".join(items) + "}"

    def _constant(self) -> str:
        return self._pick_token("nil true false cjson.null")

    def _item(self) -> str:
        kind = self._random.random()
        if kind < 0.7:
            return self.value()
        name = f"[{self._random.randint(-1, 9)}]" if kind < 0.8 else self._pick_token(FIELDS)
        return f"{name} = {self.value()}"

    def _struct(self) -> str:
        parts = [self._pick_token(LAYOUTS) for _ in range(self._random.randint(1, 4))]
        values = ", ".join(self._pick_token(STRUCT_VALUES) for _ in parts)
        return f"struct.unpack('{''.join(parts)}', struct.pack('{''.join(parts)}', {values}))"

    def _call(self) -> str:
        words = ", ".join(self._argument(word) for word in self._one_of(COMMANDS).split())
        return f"redis.{self._pick_token('call pcall')}({words})"

    def _argument(self, word: str) -> str:
        if word == "k":
            return self._pick_token("KEYS[1] 'other' 'third'")
        if word == "v":
            return self.value() if self._random.random() < 0.2 else self._pick_token(SCALARS)
        return f"'{word}'"

    def _leaf_or(self, leaves: str, factories: Sequence[ExpressionFactory]) -> str:
        if self._depth >= DEPTH_MAX or self._random.random() < 0.6:
            return self._pick_token(leaves)
        self._depth += 1
        expression = self._one_of(factories)()
        self._depth -= 1
        return expression

    def _pick_token(self, words: str) -> str:
        return self._one_of(words.split())

    def _one_of[T](self, choices: Sequence[T]) -> T:
        return self._random.choice(choices)


def scripts(seed: int) -> list[Argv]:
    """Return a sequence of EVAL commands that share one keyspace."""
    writer = ScriptGenerator(seed)
    calls = [(b"EVAL", writer.script().encode(), b"1", b"key", b"10") for _ in range(SCRIPTS_PER_SEED)]
    # Compare digests only: Valkey does not integer-encode numbers from scripts, so OBJECT ENCODING differs.
    return [*calls, (b"DEBUG", b"DIGEST"), (b"FLUSHALL",)]
