"""Glob patterns. `tests/cluster/test_backup.py` compares their meaning with that of KEYS."""

import fnmatch
import random

from pycluster.runtime.parsing.key_patterns import compile_matcher


def test_many_stars_do_not_backtrack() -> None:
    # With backtracking, the first check would try about 10**90 splits of the key.
    matches = compile_matcher(b"*a" * 30 + b"*b")
    assert not matches(b"a" * 10_000)
    assert matches(b"a" * 10_000 + b"b")


def test_patterns_with_several_stars_match_like_fnmatch() -> None:
    rng = random.Random(1)
    keys = [bytes(rng.choices(b"ab\n", k=rng.randrange(9))) for _ in range(100)]
    for _ in range(300):
        pattern = bytes(rng.choices(b"ab?**", k=rng.randrange(9)))
        assert list(filter(compile_matcher(pattern), keys)) == fnmatch.filter(keys, pattern), pattern
