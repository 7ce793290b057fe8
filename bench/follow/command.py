"""``scripts/bench follow``: the latency and CPU cost of `pycluster follow`, with a temporary PostgreSQL."""

import contextlib
import functools
import itertools
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import attrs
import click
import psutil
import psycopg

from pycluster.bench import results
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric, absolute
from pycluster.bench.entry_point import BenchCommand, run_command
from pycluster.bench.follow import dependencies, hook_overhead
from pycluster.chaos.postgres import PostgresError, PostgresServer
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Database
from pycluster.supervisor.testing.local_cluster import LocalCluster

ORDER_COUNT = 100_000
TIMEOUT_S = 60
"""Also the clients' `max_lag`, so that only an invalidation makes a read fresh."""
PAUSE_S = 0.01
POLL_INTERVAL_S = 0.000_2

_COLUMNS = "id int, user_id int, status text, total numeric, note text, code uuid, at timestamptz, paid bool"
_VALUES = "n, n / 10, 'open', n * 0.01, 'deliver to the back door', md5(n::text)::uuid, now(), false"
_SCHEMA = f"""
CREATE TABLE orders ({_COLUMNS}, PRIMARY KEY (id)); ALTER TABLE orders REPLICA IDENTITY FULL;
CREATE TABLE imports ({_COLUMNS}); ALTER TABLE imports REPLICA IDENTITY FULL;
CREATE TABLE counters (id int PRIMARY KEY, count int); INSERT INTO counters VALUES (1, 0);
INSERT INTO orders SELECT {_VALUES} FROM generate_series(0, {ORDER_COUNT - 1}) n; ANALYZE orders
"""
_TABLES = ("orders:id,user_id", "imports:id,user_id", "counters:id")

Figures = dict[str, float]


@attrs.frozen
class Stage:
    """A followed database. `scale` multiplies the number of operations."""

    dsn: str
    address: tuple[str, int]
    connection: psycopg.Connection[Any]
    cache: Cache
    db: Database[None]
    follower: psutil.Process
    scale: float

    def commit_to_fresh_read_ms(self) -> float:
        """Change a cached row, and return the time from the commit until a cached read reflects it."""
        depends = [self.db.rows("counters", id=1)]

        def read() -> int:
            count: int = self.cache.get_or_load("count", load, 600, depends=depends)
            return count

        def load() -> Any:
            return self.connection.execute("SELECT count FROM counters").fetchall()[0][0]

        before = read()
        time.sleep(PAUSE_S)
        self.connection.execute("UPDATE counters SET count = count + 1")
        committed_s = time.perf_counter()
        while read() == before:
            time.sleep(POLL_INTERVAL_S)
        return 1_000 * (time.perf_counter() - committed_s)

    def follower_cpu_s(self) -> float:
        """Wait until the follower has applied all commits, and return its CPU time."""
        self.db.sync()
        return sum(self.follower.cpu_times()[:2])


def _fresh_read(stage: Stage) -> Figures:
    return _percentiles([stage.commit_to_fresh_read_ms() for _ in range(int(300 * stage.scale))])


def _sync(stage: Stage) -> Figures:
    times_ms = []
    for _ in range(int(300 * stage.scale)):
        time.sleep(PAUSE_S)
        stage.connection.execute("UPDATE counters SET count = count + 1")
        committed_s = time.perf_counter()
        stage.db.sync()
        times_ms.append(1_000 * (time.perf_counter() - committed_s))
    return _percentiles(times_ms)


def _updates(stage: Stage, rows_per_commit: int) -> Figures:
    """Commit from a procedure, so that the rate does not depend on this process."""
    count, before_s = int(ORDER_COUNT * stage.scale), stage.follower_cpu_s()
    loop = f"""DO $$ BEGIN FOR n IN 0..{count - 1} BY {rows_per_commit} LOOP
        UPDATE orders SET paid = NOT paid WHERE id BETWEEN n AND n + {rows_per_commit - 1}; COMMIT;
    END LOOP; END $$"""
    stage.connection.execute(loop.encode())
    return {"rows per cpu second": count / max(stage.follower_cpu_s() - before_s, 0.01)}


def _huge_transaction(stage: Stage) -> Figures:
    insert = f"INSERT INTO imports SELECT {_VALUES} FROM generate_series(1, {int(1e6 * stage.scale)}) n"
    with psycopg.connect(stage.dsn, autocommit=True) as writer, ThreadPoolExecutor() as threads:
        inserted, delays_ms = threads.submit(writer.execute, insert.encode()), []
        while not inserted.done():
            delays_ms.append(stage.commit_to_fresh_read_ms())
        inserted.result()
    delays_ms.append(stage.commit_to_fresh_read_ms())
    stage.connection.execute("TRUNCATE imports")
    return {"longest delay": max(delays_ms)}


def _idle(stage: Stage) -> Figures:
    duration_s, before_s = 5 * stage.scale, stage.follower_cpu_s()
    time.sleep(duration_s)
    return {"cpu": 100 * (stage.follower_cpu_s() - before_s) / duration_s}


def _automatic_hits(stage: Stage) -> Figures:
    return {
        "hot keys": dependencies.hit_cpu_ratio(stage.dsn, stage.cache, stage.db, dependencies.HOT_KEYS),
        "asyncio": dependencies.async_hit_cpu_ratio(stage.dsn, stage.address, stage.db),
        "many keys": dependencies.hit_cpu_ratio(stage.dsn, stage.cache, stage.db, int(1_200 * stage.scale)),
        "first hit": dependencies.first_hit_cpu_ratio(stage.dsn, stage.address, stage.db),
    }


def _hook_overhead(driver: str, stage: Stage) -> Figures:
    return hook_overhead.overhead_percent(stage.dsn, stage.address, driver, stage.scale)


def _percentiles(times_ms: list[float]) -> Figures:
    return {"median": statistics.median(times_ms), "p99": statistics.quantiles(times_ms, n=100)[-1]}


def _row(name: str, title: str, *figures: Metric) -> Benchmark:
    return Benchmark(name=f"follow-{name}", title=title, figures=figures)


_RATE = Metric(name="rows per cpu second", unit="", better="higher", limits="value", floor=5e4, target=1e5)
BENCHMARKS: tuple[tuple[Benchmark, Callable[[Stage], Figures]], ...] = (
    (
        _row(
            "fresh", "commit to fresh read", absolute("median", "ms", 20, 5), absolute("p99", "ms", 100, 25)
        ),
        _fresh_read,
    ),
    (
        _row(
            "sync", "Database.sync", absolute("median", "ms", None, None), absolute("p99", "ms", None, None)
        ),
        _sync,
    ),
    (_row("rows", "updates of 8 columns, 100 rows per commit", _RATE), lambda stage: _updates(stage, 100)),
    (_row("commits", "updates of 8 columns, one row per commit", _RATE), lambda stage: _updates(stage, 1)),
    (
        _row("huge", "commits during a million-row INSERT", absolute("longest delay", "ms", None, 1_000)),
        _huge_transaction,
    ),
    (_row("idle", "an idle follower", absolute("cpu", "%", None, None)), _idle),
    (
        _row(
            "auto-hit",
            "client CPU of a hit with depends=db, relative to declared dependencies",
            *(absolute(name, "x", 1.2, 1.05) for name in ("hot keys", "asyncio", "many keys", "first hit")),
        ),
        _automatic_hits,
    ),
    (
        _row(
            "auto-miss",
            "a miss with one statement and depends=db, beyond one with declared dependencies",
            absolute("cache round trips", "", None, None),
            absolute("database round trips", "", None, None),
        ),
        lambda stage: dependencies.miss_cost(stage.dsn, stage.cache, stage.db),
    ),
    *(
        (
            _row(
                f"hooks-{driver}",
                f"client CPU that the hooks add to an uncached query with {driver}",
                *(absolute(name, "%", 5, 2) for name in hook_overhead.ORM_QUERIES),
                *(absolute(name, "%", 15, 5) for name in hook_overhead.RAW_QUERIES),
            ),
            functools.partial(_hook_overhead, driver),
        )
        for driver in hook_overhead.DRIVERS
    ),
)


@click.command(cls=BenchCommand)
@click.option("--rounds", type=click.IntRange(1, 100), default=3, show_default=True)
@click.option("--quick", is_flag=True, help="Smoke test with a tenth of the operations.")
@click.option(
    "--only", multiple=True, type=click.Choice([row.name for row, _ in BENCHMARKS]), help="Run only this row."
)
def main(rounds: int, quick: bool, only: tuple[str, ...]) -> None:
    """Measure `pycluster follow` with three cache nodes and a PostgreSQL server without fsync."""
    try:
        with _followed_database(0.1 if quick else 1) as stage:
            rows = tuple(
                results.build_row_result(row, [measure(stage) for _ in range(rounds)], [])
                for row, measure in BENCHMARKS
                if not only or row.name in only
            )
    except PostgresError as exc:
        raise click.ClickException(str(exc)) from exc
    comparison = results.compare_sides(["pycluster follow"], rows, rounds=rounds, quick=quick)
    results.wide_console().print(results.to_table(comparison))


@contextlib.contextmanager
def _followed_database(scale: float) -> Iterator[Stage]:
    with (
        PostgresServer() as server,
        LocalCluster(nodes=3, replicas=0) as cluster,
        Cluster(*cluster.address) as client,
        psycopg.connect(server.dsn(), autocommit=True) as connection,
    ):
        connection.execute(_SCHEMA.encode())
        tables = itertools.chain.from_iterable(("--table", table) for table in _TABLES)
        command = [sys.executable, "-m", "pycluster.supervisor", "follow", server.dsn(), "--url", cluster.url]
        with subprocess.Popen([*command, *tables]) as follower:
            try:
                db = Database(cache := Cache(client), "postgres", max_lag=TIMEOUT_S)
                db.sync()
                if follower.poll() is not None:
                    raise click.ClickException("the follower has exited")
                yield Stage(
                    server.dsn(), cluster.address, connection, cache, db, psutil.Process(follower.pid), scale
                )
            finally:
                follower.terminate()


if __name__ == "__main__":
    run_command(main, "scripts/bench follow")
