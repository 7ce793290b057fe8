"""`usage` and the console's panel, compared with exact counts."""

import base64
import contextlib
import http.client
import json
import random
import shutil
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import attrs
import pytest
import redis
import trio
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.processes import suspended
from support.waiting import attempts_until_timeout, wait_until

from pycluster.bench.browser import launch_browser
from pycluster.client import Cluster
from pycluster.client.patterns import Cache
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.metrics.usage.node_sampler import NodeSample, NodeSampler
from pycluster.supervisor.metrics.usage.port_sampler import Budget
from pycluster.supervisor.metrics.usage.report import PortUsage, collect_usage
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_bus_status

pytestmark = pytest.mark.extended

TOLERANCE = 0.03
UNHURRIED = ("--time", "100")
"""Keeps a slow machine from cutting the samples short."""
SMALL_BUDGET = Budget(keys=8_192, examined_keys=16_384, time_s=100)
"""A small budget, so that tens of thousands of keys are sampled in the same way as millions."""
HTML_PREFIX = "<img\tsrc=x\tonerror=alert`x`>"


@attrs.frozen
class Deployment:
    """Two shards with slots and a Redis port with several databases, each with a replica, and a console."""

    cli: CommandLine
    cluster: Cluster[Any]
    redis_port: int

    def database(self, db: int = 0) -> redis.Redis:
        return redis.Redis(port=self.redis_port, db=db)

    def usage(self, *args: str) -> list[Any]:
        return [*map(json.loads, self.cli.succeed("usage", "--json", *UNHURRIED, *args).splitlines())]

    def collect(self, budget: Budget) -> list[PortUsage]:
        async def collect() -> list[PortUsage]:
            bus = await query_bus_status(self.cli.directory.bus_socket, timeout_s=30, with_nodes=True)
            return await collect_usage(self.cli.config, bus, None, count=15, budget=budget)

        return trio.run(collect)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    cli = CommandLine(tmp_path_factory.mktemp("usage") / "data")
    port = find_free_port_range(10)
    cli.succeed(
        *("up", "--detach", "--nodes", "4", "--replicas", "1", "--port", str(port)),
        *("--redis-port", str(port + 8), "--console-port", str(port + 9)),
    )
    with cli:
        wait_in_sync(cli.path)
        with Cluster("127.0.0.1", port) as cluster:
            yield Deployment(cli, cluster, port + 8)


@pytest.fixture
def deployment(running: Deployment) -> Deployment:
    running.cluster.flushall()
    with running.database() as client:
        client.flushall()
    return running


@pytest.fixture
def node(command_line: CommandLine, up: Callable[..., int]) -> Iterator[redis.Redis]:
    """The only node of a new cluster, which has sampled no reads yet."""
    with redis.Redis(port=up(nodes=1)) as client:
        yield client


def by_pattern(port: Any) -> dict[str, Any]:
    return {each["pattern"]: each for each in port["patterns"]}


def set_keys(client: redis.Redis, names: list[Any], size_bytes: int = 1) -> None:
    for start in range(0, len(names), 1_000):
        client.mset(dict.fromkeys(names[start : start + 1_000], "x" * size_bytes))


@attrs.define
class ExactCount:
    """Stores keys, and counts them one by one under the pattern that each was written for."""

    keys: Counter[str] = attrs.field(factory=Counter)
    memory: Counter[str] = attrs.field(factory=Counter)
    without_ttl: Counter[str] = attrs.field(factory=Counter)

    def store(self, client: redis.Redis, pattern: str, commands: list[tuple[Any, ...]]) -> None:
        with client.pipeline(transaction=False) as pipeline:
            for command in commands:
                pipeline.execute_command(*command).memory_usage(command[1], samples=0)
            self.memory[pattern] += sum(pipeline.execute()[1::2])
        self.keys[pattern] += len(commands)
        self.without_ttl[pattern] += sum("EX" not in command for command in commands)

    def assert_close(self, port: Any) -> None:
        found = by_pattern(port)
        assert port["is_precise"]
        assert port["total"]["keys"] == self.keys.total()
        assert port["total"]["memory_bytes"] == pytest.approx(self.memory.total(), rel=0.1)
        for pattern in self.keys:
            for name, exact in (("keys_share", self.keys), ("memory_share", self.memory)):
                share = exact[pattern] / exact.total()
                assert found[pattern][name] == pytest.approx(share, abs=TOLERANCE), (pattern, name)


@pytest.mark.extended(
    "test_shards_are_summed_and_replicas_are_not_counted and test_work_does_not_grow_with_the_number_of_keys"
)
def test_estimates_are_within_three_points_of_an_exact_count(deployment: Deployment) -> None:
    rng, exact = random.Random(1), ExactCount()
    with deployment.database(0) as celery, deployment.database(3) as django:
        tasks = [f"celery-task-meta-{uuid.UUID(int=rng.getrandbits(128))}" for _ in range(9_000)]
        exact.store(celery, "celery-task-meta-*", [("SET", name, "x" * 200, "EX", 3_600) for name in tasks])
        # Keys with the same hash tag are adjacent in a node's tables.
        exact.store(celery, "{jobs}:*", [("SET", f"{{jobs}}:{number}", 1) for number in range(3_000)])
        for client in (celery, django):
            sessions = [
                ("SET", f"session:{rng.randbytes(8).hex()}", "x" * int(rng.lognormvariate(4, 1)))
                + (("EX", 3_600) if number % 4 else ())
                for number in range(11_000)
            ]
            exact.store(client, "session:*", sessions)
        exact.store(django, "user:*:profile", [("HSET", f"user:{n}:profile", "a", n) for n in range(3_000)])
        for budget in (Budget(time_s=100), SMALL_BUDGET):
            exact.assert_close(deployment.collect(budget)[1].to_plain())

        # Now 1 % of the keys hold most of the memory. They outnumber the largest keys that a node tracks.
        pages = [("SET", f"page:{number}", "x" * rng.randrange(20_000, 60_000)) for number in range(250)]
        exact.store(django, "page:*", pages)
        members = [f"{number:0100}" for number in range(300)]
        exact.store(celery, "feed:*", [("RPUSH", f"feed:{number}", *members) for number in range(150)])
        exact.store(celery, "celery", [("RPUSH", "celery", *["x" * 1_000] * 4_000)])
    assert sum(exact.memory[each] for each in ("page:*", "feed:*", "celery")) > 0.75 * exact.memory.total()
    exact.assert_close(deployment.collect(SMALL_BUDGET)[1].to_plain())
    _, port = deployment.usage()
    exact.assert_close(port)
    found = by_pattern(port)
    for pattern, keys in exact.keys.items():
        no_ttl_share = exact.without_ttl[pattern] / keys
        assert found[pattern]["no_ttl_share"] == pytest.approx(no_ttl_share, abs=TOLERANCE), pattern
    assert [found[each]["databases"] for each in ("session:*", "page:*", "celery")] == [[0, 3], [3], [0]]
    assert found["celery"]["keys"] == 1

    rushed = deployment.collect(attrs.evolve(SMALL_BUDGET, time_s=0))[1]
    assert not rushed.is_precise
    assert "more than 3 points" in rushed.notes[0]


def test_work_does_not_grow_with_the_number_of_keys(
    deployment: Deployment, monkeypatch: pytest.MonkeyPatch
) -> None:
    examined: list[int] = []
    sample = NodeSampler.sample

    async def counting_sample(self: NodeSampler, source: Any, **options: Any) -> NodeSample:
        result = await sample(self, source, **options)
        examined.append(result.examined if source in ("RANDOM", "SCAN") else 0)
        return result

    monkeypatch.setattr(NodeSampler, "sample", counting_sample)
    rng = random.Random(2)
    with deployment.database() as client:
        for total in (20_000, 80_000):
            set_keys(client, [rng.randbytes(16).hex() for _ in range(total - client.dbsize())], 100)
            # Client buffers left by the writes look like unsampled keys until they shrink.
            for _ in attempts_until_timeout("a report without a scan"):
                examined.clear()
                port = deployment.collect(SMALL_BUDGET)[1]
                if sum(examined) < 1.01 * (SMALL_BUDGET.keys + SMALL_BUDGET.examined_keys):
                    break
            assert (port.is_precise, port.total.keys) == (True, total)
            assert [each.pattern for each in port.patterns if each.keys] == ["*"]


def test_shards_are_summed_and_replicas_are_not_counted(deployment: Deployment) -> None:
    deployment.cluster.mset({f"item:{number}": "x" for number in range(1_000)})
    cluster, redis_port = deployment.usage()
    assert (cluster["name"], redis_port["name"]) == ("cluster", f"Redis port {deployment.redis_port}")
    assert (cluster["is_estimate"], cluster["is_complete"], cluster["notes"]) == (True, True, [])
    assert (by_pattern(cluster)["item:*"]["keys"], redis_port["total"]["keys"]) == (1_000, 0)
    heading, titles, row, total, *_ = deployment.cli.succeed("usage", *UNHURRIED).splitlines()
    assert heading == "cluster (estimates)"
    assert " ".join(titles.split()) == "pattern keys % memory % no TTL reads/s hits evictions/s"
    assert (row.split()[:3], total.split()[:2]) == (["item:*", "1.0k", "100%"], ["total", "1.0k"])


def test_reads_hits_and_evictions_are_attributed_to_their_patterns(
    node: redis.Redis, command_line: CommandLine
) -> None:
    with Cluster("127.0.0.1", command_line.config.port) as cluster:
        cluster.mset({f"user:{number}": "x" for number in range(75)})
    node.config_set("maxmemory-policy", "volatile-lru")
    node.config_set("maxmemory", node.info("memory")["used_memory"] + 1_000_000)
    start_s = time.monotonic()
    for number in range(300):
        node.set(f"page:{number}", "x" * 10_000, ex=3_600)
    for number in range(400):
        node.get(f"user:{number % 100}")
        node.get(f"missing:{number}")
    found = by_pattern(json.loads(command_line.succeed("usage", "--json", *UNHURRIED)))
    period_s = max(time.monotonic() - start_s, 1)
    assert found.keys() == {"user:*", "missing:*", "page:*"}
    users, missing, pages = found["user:*"], found["missing:*"], found["page:*"]
    # Only some requests are sampled at this rate, so the bounds are wide.
    assert 0.5 < users["hit_share"] < 0.95
    assert 200 / period_s < users["reads_per_s"] < 800
    assert (missing["keys"], missing["hit_share"], missing["no_ttl_share"]) == (0, 0, None)
    assert (pages["reads_per_s"], pages["hit_share"], users["evictions_per_s"]) == (0, None, 0)
    evicted = node.info("stats")["evicted_keys"]
    assert evicted / 2 / (period_s + 1) < pages["evictions_per_s"] < 2 * evicted


def test_values_that_a_client_may_reload_have_no_hit_rate(
    node: redis.Redis, command_line: CommandLine
) -> None:
    policies: dict[str, Any] = {
        "tagged": {"tags": ["catalog"]},
        "stale": {"stale": 600},
        "ahead": {"refresh_ahead": 599.999},
    }
    with Cluster("127.0.0.1", command_line.config.port) as cluster:
        cache = Cache(cluster)
        for number in range(50):
            cache.set(f"plain:{number}", 0, ttl=600)
        for number in range(400):
            cache.get(f"plain:{number % 50}")
            cache.get_or_load(f"versioned:{number % 50}", int, 600, version=number // 50)
            for name, policy in policies.items():
                cache.get_or_load(f"{name}:{number % 50}", int, 600, **policy)
    hits = node.info("stats")["keyspace_hits"]
    report = json.loads(command_line.succeed("usage", "--json", *UNHURRIED))
    found = by_pattern(report)
    assert [found[f"{name}:*"]["hit_share"] for name in (*policies, "versioned")] == [None] * 4
    assert found["plain:*"]["hit_share"] == 1
    assert report["total"]["hit_share"] is None
    assert node.info("stats")["keyspace_hits"] - hits < 100


def test_polls_of_the_clusters_own_keys_are_not_listed(node: redis.Redis, command_line: CommandLine) -> None:
    for _ in range(200):
        for key in ("write-behind:recovered-counts", "cdc:followers", "absent"):
            node.memory_usage(key)
    [port] = map(json.loads, command_line.succeed("usage", "--json", *UNHURRIED).splitlines())
    assert [*by_pattern(port)] == ["absent"]


def test_read_log_retains_only_the_newest_reads_intact(node: redis.Redis) -> None:
    def logged_names() -> list[bytes]:
        cursor, names = b"0", []
        while True:
            reply = node.execute_command("HOTKEYS", "SAMPLE", "READS", cursor, 100_000, 1)
            page = reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))
            cursor = page[b"cursor"]
            names += page[b"rows"][1::4]
            if cursor == b"0":
                return names

    def name(number: int) -> bytes:
        return (b"%08d" % number * 70)[: 400 + number % 150]

    sent = 0
    for _ in attempts_until_timeout("the overwriting of the first reads"):
        with node.pipeline(transaction=False) as pipeline:
            for number in range(sent, sent := sent + 200):
                pipeline.get(name(number))
            pipeline.execute()
        names = logged_names()
        if sum(map(len, names)) > 600_000 and int(names[-1][:8]) > 400:
            break
    assert sum(map(len, names)) <= 640 * 1024
    assert all(each == name(int(each[:8]))[:512] for each in names)


@pytest.mark.parametrize(
    ("args", "error"),
    [
        (("ALL", 0, 1, 1), "syntax error"),
        (("SCAN", "1-x", 1, 1), "invalid cursor"),
        (("READS", b"\xff", 1, 1), "invalid cursor"),
        (("RANDOM", 0, 0, 1), "positive integers"),
        (("RANDOM", 0, 1, -1), "positive integers"),
    ],
)
def test_sample_command_rejects_invalid_arguments(running: Deployment, args: tuple[Any], error: str) -> None:
    with redis.Redis(port=running.cli.config.port) as client, pytest.raises(redis.ResponseError, match=error):
        client.execute_command("HOTKEYS", "SAMPLE", *args)


@pytest.mark.parametrize("source", ["RANDOM", "SCAN", "LARGEST", "READS", "EVICTIONS"])
def test_one_call_is_bounded_whatever_its_arguments(deployment: Deployment, source: str) -> None:
    deployment.cluster.mset({f"item:{number}": "x" for number in range(5_000)})
    with redis.Redis(port=deployment.cli.config.port, protocol=3) as client:
        for cursor, step in ((0, 1), (2**64 - 1, 2**63 - 1)):
            page = client.execute_command("HOTKEYS", "SAMPLE", source, cursor, 2**63 - 1, step)
            assert len(page[b"rows"]) // 4 < 1_100
            assert page[b"examined"] < 200_000


def test_binary_and_hostile_keys_stay_text(deployment: Deployment) -> None:
    with deployment.database() as client:
        set_keys(client, [b"\xff\x00\x1bc\n\xe2\x80\xae:%d" % number for number in range(10)])
    escaped = r"\xff\x00\x1bc\x0a\xe2\x80\xae:*"
    assert by_pattern(deployment.usage()[1])[escaped]["keys"] == 10
    output = deployment.cli.succeed("usage")
    assert escaped in output
    assert all(line.isprintable() for line in output.split("\n"))


def console_usage(deployment: Deployment, user: str) -> tuple[int, bytes]:
    login = base64.b64encode(f"{user}:secret".encode()).decode()
    connection = http.client.HTTPConnection("127.0.0.1", deployment.cli.config.console_port, timeout=60)
    with contextlib.closing(connection):
        connection.request("GET", "/usage", headers={"Authorization": f"Basic {login}"})
        response = connection.getresponse()
        return response.status, response.read()


def test_user_sees_only_readable_keys(deployment: Deployment) -> None:
    cli = deployment.cli
    rules = ("on", ">secret", "~shop:*", "~*x", "%W~payroll:*", "+info")
    cli.succeed("acl", "set", "shop", *rules, "+hotkeys|sample")
    cli.succeed("acl", "set", "watcher", *rules)
    with deployment.database() as client:
        set_keys(client, [f"{kind}:{number}" for kind in ("shop", "payroll") for number in range(50)], 100)
        for _ in attempts_until_timeout("sampled reads of both patterns"):
            # The truncated form of the last name matches `*x`, but the key does not.
            client.mget("shop:1", "payroll:1", "payroll:" + "x" * 600 + "y")
            found = by_pattern(deployment.usage()[1])
            if found["shop:*"]["reads_per_s"] and found["payroll:*"]["reads_per_s"]:
                break

    command = f"REDISCLI_AUTH=secret pycluster usage --dir {cli.path} --json --user shop"
    _, from_cli = map(json.loads, cli.shell(command).splitlines())
    wait_until(lambda: console_usage(deployment, "shop")[0] == 200, "the console startup")
    _, from_console = json.loads(console_usage(deployment, "shop")[1])
    for port in (from_cli, from_console):
        assert ([*by_pattern(port)], port["total"]["keys"], port["is_filtered"]) == (["shop:*"], 50, True)

    wrong_password = cli.run("usage", "--user", "shop")
    assert wrong_password.returncode == 1
    for output in (wrong_password.stdout, console_usage(deployment, "watcher")[1].decode()):
        assert "may not run HOTKEYS SAMPLE" in output
        assert "shop:" not in output
    assert console_usage(deployment, "nobody")[0] == 401


@pytest.mark.skipif(not shutil.which("chromium"), reason="needs chromium (Debian: apt install chromium)")
def test_console_panel_shows_patterns_as_text_in_a_browser(deployment: Deployment) -> None:
    wait_until(lambda: console_usage(deployment, "default")[0] == 200, "the console startup")
    deployment.cluster.mset({f"{HTML_PREFIX}:{number}": "x" for number in range(10)})
    with launch_browser("chromium") as browser:
        url = f"http://127.0.0.1:{deployment.cli.config.console_port}/"
        tab = browser.call("Target.createTarget", url=url)["targetId"]
        session = browser.call("Target.attachToTarget", targetId=tab, flatten=True)["sessionId"]

        def evaluate(expression: str) -> Any:
            return browser.call("Runtime.evaluate", session, expression=expression)["result"].get("value")

        def panel() -> str:
            return evaluate("document.getElementById('usage')?.parentElement.innerText") or ""

        wait_until(lambda: HTML_PREFIX.replace("\t", r"\x09") + ":*" in panel(), "the pattern in the panel")
        assert "(estimates)" in panel()
        assert evaluate("document.querySelectorAll('img').length") == 0
        deployment.cluster.mset({f"session:{number}": "x" for number in range(30)})
        evaluate("document.getElementById('usage-refresh').click()")
        wait_until(lambda: "session:*\t30 (" in panel(), "the new sample")


def test_silent_shard_is_named_and_the_total_is_labelled_partial(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    # The long node timeout keeps the suspended node from being restarted.
    args = ("--port", str(port), "--cluster-node-timeout", "600000")
    command_line.succeed("up", "--detach", "--nodes", "2", "--replicas", "0", *args)
    with Cluster("127.0.0.1", port) as cluster:
        cluster.mset({f"item:{number}": "x" for number in range(100)})
    with redis.Redis(port=port) as first, redis.Redis(port=port + 1) as second:
        keys, pid = first.dbsize(), second.info("server")["process_id"]
    with suspended(pid, must_survive=True):
        text, as_json = command_line.run("usage"), command_line.run("usage", "--json")
    assert (text.returncode, as_json.returncode) == (1, 1)
    assert f"incomplete: omits the shard of {port + 1}: " in text.stdout
    assert text.stdout.splitlines()[-1].startswith("partial total")
    report = json.loads(as_json.stdout)
    assert (report["is_complete"], report["total"]["keys"]) == (False, keys)
