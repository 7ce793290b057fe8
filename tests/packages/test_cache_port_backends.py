"""The cache backends of web frameworks work at a cache port through a primary kill and a rolling restart."""

import shutil
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import limits
import pytest
from django.core.cache.backends.redis import RedisCache
from proxy.load import running_workloads
from proxy.test_libraries import NAMES, DjangoRedisCache, flask_cache, rate_limits
from support.processes import running

pytestmark = pytest.mark.extended

PROGRAMS = Path(__file__).parent / "cache_backends"
QUICKER_TEST = "test_python_backends"


def run_through_faults(cache_port, workloads):
    cluster = cache_port.cluster
    cluster.flush()
    with running_workloads(workloads) as wait_for_progress:
        cluster.kill(cluster.primaries()[0])
        wait_for_progress()
        cluster.cli.succeed("restart", "--rolling")


@contextmanager
def django_api(cache):
    """Use every operation of Django's cache API."""

    def step(number):
        values = dict.fromkeys(NAMES, number)
        assert not cache.set_many(values)
        assert cache.get_many([*NAMES, "missing"]) == values
        cache.delete_many(NAMES[:4])
        assert [cache.has_key(name) for name in NAMES] == [False] * 4 + [True] * 4
        assert (cache.add("a", 1), cache.add("a", 2), cache.get_or_set("a", 3)) == (True, False, 1)
        assert (cache.incr("a", 3), cache.decr("a"), cache.touch("a", 900)) == (4, 3, True)
        assert (cache.incr_version("a"), cache.get("a"), cache.get("a", version=2)) == (2, None, 3)
        assert (cache.decr_version("a", version=2), cache.delete("a")) == (1, True)
        cache.set("b", number, timeout=None)
        cache.clear()
        assert cache.get_many([*NAMES, "b"]) == {}

    with closing(cache):
        yield step


@contextmanager
def django_redis_api(cache):
    """Use django-redis's additional operations that have several keys, and one of each other kind."""

    def step(number):
        with cache.lock("nightly", timeout=600):
            assert not cache.lock("nightly").acquire(blocking=False)
        assert (cache.sadd("a", 1, 2), cache.sadd("b", 2, 3)) == (2, 2)
        assert (cache.sunion("a", "b"), cache.sinter("a", "b"), cache.sdiff("a", "b")) == (
            {1, 2, 3},
            {2},
            {1},
        )
        stores = (cache.sunionstore, cache.sinterstore, cache.sdiffstore)
        assert [store("c", "a", "b") for store in stores] == [3, 1, 1]
        assert cache.smembers("c") == {1}
        assert (cache.hset("d", "field", number), cache.zadd("e", {"member": number})) == (1, 1)
        assert (cache.expire("d", 600), cache.persist("d"), cache.ttl("d")) == (True, True, None)
        assert set(cache.keys("*")) == set(cache.iter_keys("*")) == set("abcde")
        # The count includes a key twice if SCAN returns it twice, which it may do after a failover.
        assert cache.delete_pattern("*") >= 5
        assert cache.keys("*") == []

    with closing(cache):
        yield step


@contextmanager
def program(*args):
    """Run the rounds of a program in `PROGRAMS`."""
    with running(args, cwd=PROGRAMS, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:

        def step(number):
            assert process.stdout is not None
            print(file=process.stdin, flush=True)
            assert process.stdout.readline() == f"{number}\n"

        yield step


def skip_unless_succeeds(*args, packages):
    if shutil.which(args[0]) is None or subprocess.run(args, capture_output=True, check=False).returncode:
        pytest.skip(f"a program or library is missing (Debian: apt install {packages})")


def test_python_backends(cache_port):
    url = cache_port.url
    workloads = {
        "Django": django_api(RedisCache(url(1), {})),
        "django-redis": django_api(DjangoRedisCache(url(2), {})),
        "django-redis extensions": django_redis_api(DjangoRedisCache(url(3), {})),
        "Flask-Caching": flask_cache({"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url(4)}),
        **{name: rate_limits(url(5), name) for name in limits.strategies.STRATEGIES},
    }
    run_through_faults(cache_port, workloads)


def test_rails(cache_port):
    skip_unless_succeeds(
        "ruby", "-rredis", "-ractive_support", "-e1", packages="ruby-activesupport ruby-redis"
    )
    run_through_faults(cache_port, {"Rails": program("ruby", "rails.rb", cache_port.bare_url)})


def test_laravel(cache_port):
    probe = "new Redis(); require 'Illuminate/Cache/autoload.php'; require 'Illuminate/Redis/autoload.php';"
    skip_unless_succeeds(
        "php",
        "-r",
        probe,
        packages="php-cli php-redis php-illuminate-cache php-illuminate-container php-illuminate-redis",
    )
    run_through_faults(cache_port, {"Laravel": program("php", "laravel.php", cache_port.bare_url)})


def test_spring(cache_port, tmp_path):
    if shutil.which("mvn") is None:
        pytest.skip("requires Maven 3.10 and Java 25")
    classpath = tmp_path / "classpath"
    resolve = ["mvn", "--quiet", "dependency:build-classpath", f"-Dmdep.outputFile={classpath}"]
    subprocess.run(resolve, cwd=PROGRAMS, check=True)
    spring = program("java", "-cp", classpath.read_text(), "Spring.java", cache_port.bare_url)
    run_through_faults(cache_port, {"Spring": spring})
