"""A request names the limit that it exceeds, however far above the limit it is, at every kind of port."""

import re
from collections.abc import Iterator

import pytest
import redis
from support.command_line import CommandLine
from support.limits import LIMITS
from support.retries import NO_RETRY

from pycluster.supervisor.testing.local_cluster import LocalCluster

MIB = 1 << 20
OVERFLOWS = (2**31, 2**32 + 5, 2**63, 2**64 + 5, 10**30)
VECTOR = "FT.CREATE new SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DISTANCE_METRIC L2"
NUMBERS = [
    ("FT.CREATE new PREFIX {} p SCHEMA t TAG", LIMITS["Index prefixes"]),
    ("FT.CREATE new STOPWORDS {} w SCHEMA t TAG", LIMITS["Index stopwords"]),
    (VECTOR + " M 8 DIM {}", LIMITS["Index vector dimensions"]),
    (VECTOR + " DIM 1 M {}", 512),
    (VECTOR + " DIM 1 EF_CONSTRUCTION {}", 4_096),
    (VECTOR + " DIM 1 EF_RUNTIME {}", 1_000_000),
    ("FT.SEARCH index * LIMIT 0 {}", 1_000_000),
    ("FT.SEARCH index *=>[KNN~1~@v~$v~EF_RUNTIME~{}] PARAMS 2 v abcd DIALECT 2", 1_000_000),
    ("VADD key VALUES {} 1 element", LIMITS["Vector set dimensions"]),
    ("BF.RESERVE key 0.1 {}", LIMITS["Filter capacity"]),
    ("CF.INSERT key CAPACITY {} ITEMS item", LIMITS["Filter capacity"]),
    ("BF.RESERVE key 0.1 10 EXPANSION {}", 32_768),
    ("CMS.INITBYDIM key 8 {}", LIMITS["Sketch depth"]),
    ("TOPK.RESERVE key 1 8 {} 0.9", LIMITS["Sketch depth"]),
    ("TOPK.RESERVE key {}", LIMITS["Top-k items"]),
    ("TDIGEST.CREATE key COMPRESSION {}", LIMITS["T-digest compression"]),
]
"""Commands with a number that has a limit. A tilde stands for a space within an argument."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    settings = {"proto-max-bulk-len": "24mb"}
    with LocalCluster(nodes=1, replicas=0, redis_port=0, cache_port=0, settings=settings) as cluster:
        for url in (cluster.redis_url, cluster.cache_url):
            with connect(url) as client:
                run(client, VECTOR.replace("new", "index") + " DIM 1 M 8")
        yield cluster


@pytest.fixture(params=["node port", "Redis port", "cache port"])
def client(request: pytest.FixtureRequest, cluster: LocalCluster) -> Iterator[redis.Redis]:
    urls = {"node port": cluster.url, "Redis port": cluster.redis_url, "cache port": cluster.cache_url}
    with connect(urls[request.param]) as client:
        yield client


def connect(url: str) -> redis.Redis:
    return redis.Redis.from_url(url, retry=NO_RETRY, socket_timeout=60)


def run(client: redis.Redis, line: str) -> object:
    return client.execute_command(*(arg.replace("~", " ") for arg in line.split()))


def test_large_number_names_its_limit(client: redis.Redis) -> None:
    for command, limit in NUMBERS:
        for number in (limit + 1, 10 * limit, 1_000 * limit, *OVERFLOWS):
            with pytest.raises(redis.ResponseError, match=rf"\b{limit}\b"):
                run(client, command.format(number))
    assert client.dbsize() == 0


def test_wide_sketch_names_the_size_limit(client: redis.Redis) -> None:
    for width in OVERFLOWS:
        for command in ("CMS.INITBYDIM key {} 1", "TOPK.RESERVE key 1 {} 1 0.9"):
            with pytest.raises(redis.ResponseError, match="256 MiB"):
                run(client, command.format(width))
        with pytest.raises(redis.ResponseError, match="256 MiB"):
            run(client, f"CMS.INITBYPROB key {1 / width} 0.5")


def test_many_text_fields_and_a_long_pattern_name_their_limits(client: redis.Redis) -> None:
    limit = LIMITS["Index TEXT fields"]
    with pytest.raises(redis.ResponseError, match=f"{limit} TEXT fields"):
        run(client, "FT.CREATE new SCHEMA " + " ".join(f"f{number} TEXT" for number in range(100 * limit)))
    with pytest.raises(redis.ResponseError, match="4 KiB"):
        client.execute_command("JSON.SET", "key", f'$[?(@=~"{"a" * 40_000}")]', "1")


def test_client_that_sends_an_oversized_value_gets_the_error_instead_of_a_reset(client: redis.Redis) -> None:
    with pytest.raises(redis.ResponseError, match="invalid bulk length"):
        client.set("key", bytes(100 * MIB))


@pytest.mark.extended("each node parses megabytes of rules")
@pytest.mark.parametrize("size_mib", [5, 20])
def test_oversized_user_or_setting_names_the_size_limit(cluster: LocalCluster, size_mib: int) -> None:
    text, limit = "k" * size_mib * MIB, LIMITS["Users and settings"]
    for url in (cluster.redis_url, cluster.cache_url):
        with connect(url) as client:
            for command in (
                ("ACL", "SETUSER", "user", f"~{text}"),
                ("ACL", "SETUSER", text),
                ("CONFIG", "SET", "eviction-protect", text),
            ):
                with pytest.raises(redis.ResponseError, match=f"size limit is {limit} bytes"):
                    client.execute_command(*command)
            assert len(client.acl_users()) == 1


@pytest.mark.extended("each case runs the command line")
@pytest.mark.parametrize("number", [2**31, 2**64 + 5])
def test_large_option_names_its_limit(cluster: LocalCluster, number: int) -> None:
    for command, option, row in (
        ("up", "--databases", "Databases"),
        ("up", "--nodes", "Nodes"),
        ("add-node", "--count", "Nodes"),
    ):
        result = CommandLine(cluster.directory).run(command, option, str(number))
        assert result.returncode == 2
        assert re.search(rf"\b{LIMITS[row]}\b", result.stderr)
