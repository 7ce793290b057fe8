"""A function never gets the result of other code, after a deploy, after a reload or in a worker process."""

import dataclasses
import pickle
import subprocess
import sys
import threading
import types
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, NearCache
from pycluster.client.patterns.values.envelope import parse_if_value, with_fresh_until

MODULE = "edited_module"
ORDERS = """
from dataclasses import dataclass
@dataclass
class Base: pass
@dataclass
class Page:
    orders: list[Order]
"""
ORDER = "@dataclass\nclass Order(Base):\n    number: int\n"


@pytest.fixture
def cluster(pycluster_address: tuple[str, int]) -> Iterator[Cluster[Any]]:
    with Cluster(*pycluster_address) as client:
        yield client


@pytest.fixture
def prefix(request: pytest.FixtureRequest) -> str:
    return f"{request.node.name}:"


@pytest.fixture
def variables(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.setitem(sys.modules, MODULE, types.ModuleType(MODULE))
    return vars(sys.modules[MODULE])


def release(source: str, **variables: Any) -> Any:
    exec(source, variables := {"__name__": MODULE, **variables})
    return variables["load"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("def load(a, b): return 1", "def load(a, b): return 2"),
        ("def load(a, b): return a - b", "def load(b, a): return b - a"),
        ("def load(a, b, c=1): return c", "def load(a, b, c=2): return c"),
        ("def load(a, b, *, c=min): return c(a, b)", "def load(a, b, *, c=max): return c(a, b)"),
        ("def load(a, b, c=lambda: 1): return c()", "def load(a, b, c=lambda: 2): return c()"),
        tuple(f"import re\ndef load(a, b, c=re.compile('{one}')): return c.pattern" for one in "ab"),
    ],
)
@pytest.mark.parametrize("has_near_cache", [False, True])
def test_edited_function_reloads_the_result(
    cluster: Cluster[Any], prefix: str, old: str, new: str, has_near_cache: bool
) -> None:
    with NearCache(cluster, hot_reads=0) as near:
        for source in (old, new, old):
            cache = Cache(cluster, prefix=prefix, near=near if has_near_cache else None)
            cached = cache.cached(60, key="{a}:{b}", early=0)(release(source))
            assert [cached(a=1, b=2) for _ in range(3)] == [release(source)(a=1, b=2)] * 3
            assert cached.counts.misses == 1


def test_edited_function_behind_a_forwarding_closure_reloads(cluster: Cluster[Any], prefix: str) -> None:
    def timed(function: Any) -> Any:
        return lambda *args: function(*args)

    decorate = Cache(cluster, prefix=prefix).cached(60, key="k", supplied=[])
    assert [decorate(timed(release(f"def load(): return {one}")))() for one in (1, 2)] == [1, 2]


def test_moved_function_keeps_its_results(cluster: Cluster[Any], prefix: str) -> None:
    source = "def load(seen=[], marker=object()): return 1 in {1, 'a', 'b'}"
    for misses, text in ((1, source), (0, f"\n# A comment.\n{source}")):
        cached = Cache(cluster, prefix=prefix).cached(60, key="k", early=0)(release(text))
        assert (cached(), cached.counts.misses) == (True, misses)


@pytest.mark.parametrize("serializer", ["json", "msgpack", "pickle"])
def test_digest_is_compared_only_if_both_sides_have_one(
    cluster: Cluster[Any], prefix: str, serializer: str
) -> None:
    def cached(value: int, **options: Any) -> Any:
        cache = Cache(cluster, prefix=prefix, serializer=serializer)
        return cache.cached(60, key="k:1", early=0, **options)(release(f"def load(): return {value}"))()

    cache = Cache(cluster, prefix=prefix, serializer=serializer)
    assert cached(1) == cached(2, compare_code=False) == cache.get("k:1") == 1
    assert cache.get_or_load("k:1", lambda: 3, 60, early=0) == 1
    assert cache.get_or_load_many([1], lambda _: {1: 3}, 60, key="k:{}", early=0) == {1: 1}
    assert cached(4, compare_code=False, version=2) == cached(5, version=2) == 4
    cache.set("k:1", 6, 60)
    assert cached(7) == 6
    cache.delete("k:1")
    assert cache.get_or_load("k:1", lambda: 8, 60) == cached(9) == 8


def test_cached_exception_of_other_code_is_a_miss(cluster: Cluster[Any], prefix: str) -> None:
    decorate = Cache(cluster, prefix=prefix).cached(60, absent_errors=KeyError)
    with pytest.raises(KeyError):
        decorate(release("def load(): raise KeyError"))()
    assert decorate(release("def load(): return 1"))() == 1


@pytest.mark.parametrize("is_refresh", [False, True], ids=["miss", "refresh"])
@pytest.mark.parametrize("outcome", ["return 'old'", "raise KeyError"])
def test_load_in_progress_is_not_shared_with_other_code(
    cluster: Cluster[Any], prefix: str, outcome: str, is_refresh: bool
) -> None:
    started, proceed = threading.Event(), threading.Event()
    cache = Cache(cluster, prefix=prefix)
    decorate = cache.cached(60, stale=60, early=0)
    source = f"def load():\n if wait(): {outcome}\n return 'old'"
    if is_refresh:
        (first := decorate(release(source, wait=bool)))()
        stale = with_fresh_until(cluster.get(first.key()) or b"", 1)
        assert parse_if_value(stale) is not None
        cluster.set(first.key(), stale)

    def wait() -> bool:
        started.set()
        return proceed.wait(10)

    old, new = decorate(release(source, wait=wait)), decorate(release("def load(): return 'new'"))
    new_event = cache._read_through.flights.event

    def event_of_second_call() -> Any:
        proceed.set()
        return new_event()

    with ThreadPoolExecutor() as pool:
        pool.submit(old)
        assert started.wait(10)
        vars(cache._read_through.flights)["event"] = event_of_second_call
        assert new() == "new"


@pytest.mark.parametrize(
    ("hint", "body"), [("Order", "Order(1)"), ("Base", "Order(1)"), ("Page", "Page([Order(1)])")]
)
@pytest.mark.parametrize("serializer", ["json", "pickle"])
def test_hit_has_the_fields_of_a_redefined_class(
    cluster: Cluster[Any], prefix: str, variables: dict[str, Any], hint: str, body: str, serializer: str
) -> None:
    exec(f"{ORDERS}{ORDER}def load() -> {hint}: return {body}", variables)
    load = variables["load"]
    with NearCache(cluster, hot_reads=0) as near:
        plain = Cache(cluster, prefix=prefix, serializer=serializer)
        cached = plain.cached(60, early=0)(load)
        copied = Cache(cluster, prefix=f"{prefix}near:", serializer=serializer, near=near).cached(60)(load)
        for source in ("", ORDER, f"{ORDER}    total: int = 5", ORDER):
            exec(source, variables)
            misses = cached.counts.misses
            for _ in range(3):
                for result in (cached(), copied(), plain.get_or_load("k", load, 60)):
                    assert result == load()
                    assert dataclasses.asdict(result) == dataclasses.asdict(load())
            assert cached.counts.misses <= misses + 1


def test_code_that_autoreload_replaces_is_a_miss(
    cluster: Cluster[Any], prefix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "IPython", types.ModuleType("IPython"))
    cached = Cache(cluster, prefix=prefix).cached(60)(load := release("def load(): return 1"))
    assert cached() == 1
    load.__code__ = release("def load(): return 2").__code__
    assert cached() == 2


def test_script_can_run_again_in_the_same_namespace(cluster: Cluster[Any], prefix: str) -> None:
    variables = {"__name__": "__main__", "__file__": "report.py", "cache": Cache(cluster, prefix=prefix)}
    for number in (1, 2):
        source = (
            "\n" * number + f"@cache.cached(60)\ndef total(): return {number}\nassert total() == {number}"
        )
        exec(compile(source, "report.py", "exec"), variables)


def test_pickled_cache_keeps_its_settings(cluster: Cluster[Any], prefix: str) -> None:
    cache = Cache(cluster, prefix=prefix, serializer="pickle")
    copy = pickle.loads(pickle.dumps(cache))
    with copy._driver.client:
        assert copy.get_or_load("k", lambda: {1j}, 60) == cache.get_or_load("k", set, 60) == {1j}


PROGRAM = """
import dataclasses, multiprocessing, os, sys
import joblib
from pycluster.client import Cluster
from pycluster.client.patterns import Cache

cache = Cache(Cluster(sys.argv[1], int(sys.argv[2])), prefix=sys.argv[3])

@dataclasses.dataclass
class Result:
    value: int
    pid: int

@cache.cached(60, early=0)
def factorial(number: int) -> Result:
    return Result(number * factorial(number - 1).value if number else 1, os.getpid())

if __name__ == "__main__":
    first = factorial(1)
    results = joblib.Parallel(2)(joblib.delayed(factorial)(number) for number in (1, 3))
    assert results == [first, factorial(3)] and results[1].value == 6 and results[1].pid != os.getpid()
    with multiprocessing.get_context("spawn" if "__file__" in globals() else "fork").Pool(1) as pool:
        assert pool.map(factorial, [3]) == results[1:]
    print(first.pid)
"""


@pytest.mark.extended
@pytest.mark.parametrize("is_script", [True, False], ids=["script", "notebook"])
def test_workers_share_results_with_their_program(
    pycluster_address: tuple[str, int], prefix: str, tmp_path: Path, is_script: bool
) -> None:
    """Two runs of a script also share results, but two notebooks do not."""
    (script := tmp_path / "program.py").write_text(PROGRAM)
    program = [str(script)] if is_script else ["-c", PROGRAM]
    command = [sys.executable, *program, *map(str, pycluster_address), prefix]
    first, second = (subprocess.check_output(command, timeout=120) for _ in range(2))
    assert (first == second) == is_script
