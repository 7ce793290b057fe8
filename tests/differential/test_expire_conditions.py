"""NX, XX, GT and LT of the EXPIRE commands with relative TTLs. Generated sequences use absolute times."""

import itertools

import pytest
from differential.pair import Pair
from differential.wire import Argv

# Hours apart, so that command timing never affects a comparison.
TIMES = [
    b"-1",
    b"0",
    b"100000000",
    b"200000000",
    b"300000000",
    b"9223372036854775807",
    b"-9223372036854775808",
]
CONDITIONS = [b"NX", b"XX", b"GT", b"LT", b"nx", b"junk"]


def _conversation(
    command: bytes, first: bytes | None, second: bytes, conditions: tuple[bytes, ...]
) -> list[Argv]:
    return [
        (b"SET", b"k", b"v"),
        *([(command, b"k", first)] if first is not None else []),
        (command, b"k", second, *conditions),
        (b"PTTL", b"k"),
        (b"EXISTS", b"k"),
        (b"DEL", b"k"),
    ]


@pytest.mark.parametrize("command", [b"EXPIRE", b"PEXPIRE"])
def test_expire_conditions_compare_with_existing_ttl(pair: Pair, command: bytes) -> None:
    conditions = [
        (),
        *((one,) for one in CONDITIONS),
        *itertools.permutations(CONDITIONS[:4], 2),
        (b"GT", b"GT"),
    ]
    firsts = [None, b"200000000"]
    # Skip equal relative TTLs: the result would depend on millisecond timing.
    conversations = [
        _conversation(command, first, second, chosen)
        for first, second, chosen in itertools.product(firsts, TIMES, conditions)
        if second != first
    ]
    pair.check([argv for conversation in conversations for argv in conversation])


def test_import_mode_keeps_expired_keys_visible_to_import_source(pair: Pair) -> None:
    reads: list[Argv] = [(b"TTL", b"over"), (b"GET", b"over"), (b"SCAN", b"0"), (b"KEYS", b"*"), (b"DBSIZE",)]
    pair.check(
        [
            (b"CLIENT", b"IMPORT-SOURCE", b"ON"),
            (b"CONFIG", b"SET", b"import-mode", b"yes"),
            (b"SET", b"over", b"1", b"PXAT", b"1"),
            *reads,
            (b"CLIENT", b"IMPORT-SOURCE", b"maybe"),
            (b"CLIENT", b"IMPORT-SOURCE", b"ON"),
            *reads,
            (b"INCR", b"over"),
            (b"RANDOMKEY",),
            (b"HSET", b"hash", b"field", b"value"),
            (b"EXPIREAT", b"hash", b"1"),
            (b"HGETALL", b"hash"),
            (b"CLIENT", b"IMPORT-SOURCE", b"OFF"),
            (b"HGETALL", b"hash"),
            (b"CONFIG", b"SET", b"import-mode", b"no"),
            (b"GET", b"over"),
            (b"HLEN", b"hash"),
            (b"DBSIZE",),
        ]
    )
