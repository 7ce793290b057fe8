"""Runs redis-py's test suite against several servers in turn. Used by `scripts/tools/redis-py`."""

import contextlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import click
import redis
from differential.server import oracle_command, subject_command
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from support.processes import running

from pycluster.supervisor.testing.local_cluster import LocalCluster

PORT = 6379
"""The port on which the suite expects a server."""
SETTINGS = {"enable-debug-command": "yes"}

FILES = """
    cache client command_parser commands connection connection_pool encoding function hash hello_fallback
    himport_integration keyspace_notifications legacy_responses_arg lock max_connections_error monitor
    multiprocessing pipeline pubsub response_callbacks_cache scripting"""
"""The test files that use one server. The rest cover clusters, Sentinel, modules or TLS, or need no
server.
"""
MARKS = "not onlycluster and not redismod and not ssl and not cp_integration and not replica"
TEST_TIMEOUT_S = 60
START_TRIES_MAX = 100
"""Connection attempts are 100 ms apart."""


@contextlib.contextmanager
def _cluster(**port: Any) -> Iterator[None]:
    with LocalCluster(nodes=2, replicas=1, settings=SETTINGS, **port):
        yield


@contextlib.contextmanager
def _process(command: Callable[[int, dict[str, str]], list[str]]) -> Iterator[None]:
    with (
        tempfile.TemporaryDirectory() as folder,
        running(command(PORT, SETTINGS), cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL),
        redis.Redis(port=PORT, retry=Retry(ConstantBackoff(0.1), START_TRIES_MAX)) as client,
    ):
        client.ping()
        yield


SERVERS: dict[str, Callable[[], contextlib.AbstractContextManager[None]]] = {
    "redis": lambda: _cluster(redis_port=PORT),
    "plain": lambda: _cluster(plain_port=PORT),
    "alone": lambda: _process(subject_command),
    "valkey": lambda: _process(oracle_command),
}


@click.command()
@click.argument("suite", type=click.Path(exists=True, path_type=Path))
@click.argument("names", nargs=-1, type=click.Choice([*SERVERS]))
@click.option("--only", default="", help="Run only the test files whose names contain this text.")
def main(suite: Path, names: tuple[str, ...], only: str) -> None:
    """Run SUITE against each named server (default: redis and alone) and compare the failures."""
    suite = suite.absolute()
    names = names or ("redis", "alone")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    failed = {}
    for name in names:
        with SERVERS[name]():
            count, failed[name] = _run(suite, only)
        click.echo(f"{name}: {count} tests ran, {len(failed[name])} of them failed")
    first, *others = failed.values()
    everywhere = first.intersection(*others)
    for test in sorted(set().union(*failed.values())):
        where = (
            "everywhere" if test in everywhere else "at " + ", ".join(n for n in names if test in failed[n])
        )
        click.echo(f"fails {where}: {test}")
    if others and first - others[0]:
        raise SystemExit(1)


def _run(suite: Path, only: str) -> tuple[int, set[str]]:
    """Run the suite. Return the number of tests that ran and the names of those that failed."""
    names = [f"test_{name}.py" for name in FILES.split() if only in name]
    files = [
        path
        for folder in ("tests", "tests/test_asyncio")
        for name in names
        if (path := suite / folder / name).exists()
    ]
    report = suite / "report.xml"
    command = [str(suite.parent / "venv/bin/python"), "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    command += ["-m", MARKS, "--timeout", str(TEST_TIMEOUT_S), "--junitxml", str(report)]
    command += ["--redis-mod-url", f"redis://localhost:{PORT}", *map(str, files)]
    with (suite / "output.txt").open("w") as output:
        subprocess.run(command, cwd=suite, stdout=output, stderr=subprocess.STDOUT, check=False)
    ran, failed = 0, set()
    for case in ElementTree.parse(report).iter("testcase"):
        ran += case.find("skipped") is None
        if case.find("failure") is not None or case.find("error") is not None:
            failed.add(f"{case.get('classname')}.{case.get('name')}")
    return ran, failed


if __name__ == "__main__":
    main()
