"""Our Django backend compared with django-redis and Django's Redis backend.

A case is a Python expression. Each backend evaluates it in its own database, and the results, the keys, their
values and their TTLs must agree. The Django guide lists the cases of `DOCUMENTED`.
"""

import datetime
import decimal
import fractions
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import client_servers.django_backend  # noqa: F401  # configures Django
import pytest
import redis
from django.core.cache.backends.base import DEFAULT_TIMEOUT
from django.core.cache.backends.redis import RedisCache as DjangoCache
from django.test.utils import override_settings
from django_redis.cache import RedisCache  # type: ignore[import-untyped]

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.options import Settings
from pycluster.client.patterns import LockError
from pycluster.client.patterns.django import ClusterCache

TTL_STEP_S = 500
"""TTLs are compared after rounding to this, so that the time between the calls does not matter."""
KEYS = ("'missing'", "'expiring'", "'persistent'")
SECONDS = (
    *("DEFAULT_TIMEOUT", "1000", "1000.5", "0", "-1", "0.0001", "False", "40 * 86400", "'1000'", "b'1000'"),
    *("Decimal(1000)", "Fraction(2001, 2)", "timedelta(seconds=1000)", "timedelta(0)"),
)
MILLISECONDS = ("1_000_000", "'1000000'", "0", "-1", "timedelta(seconds=1000)", "timedelta(seconds=-1)")
DATETIMES = ("datetime.now() + timedelta(seconds=1000)", "datetime.now(TOKYO) + timedelta(seconds=1000)")
VALUES = ("None", "True", "0", "-7", "2**70", "1.5", "''", "'12'", "b'12'", "(1, {2})", "'x' * 100_000")


def on_each_key(template: str, arguments: tuple[str, ...] = ("",)) -> list[str]:
    return [template.format(key=key, each=each) for key in KEYS for each in arguments]


EQUAL = {
    "reads": [
        *on_each_key("c.{each}({key})", ("get", "has_key", "__contains__")),
        *on_each_key("c.get({key}, 'default', {each})", ("None", "1", "'1'", "2")),
        *on_each_key("about(c.ttl({key})), about(c.pttl({key}), 1000)"),
        *(f"c.get_many({keys})" for keys in ("[]", "['persistent', 'missing']", "iter(['expiring'])")),
        *(f"c.set({key}, 1), c.get_many([{key}])" for key in ("7", "b'k'", "'ключ'", "None", "(1,)", "''")),
        *(f"c.set('k', {value}), c.get('k', 'default')" for value in VALUES),
    ],
    "writes": [
        *on_each_key("c.set({key}, 'new', {each})", (*SECONDS, "None")),
        *on_each_key("c.set({key}, 'new', {each}, nx=True)", ("1000", "0", "None")),
        *on_each_key("c.set({key}, 'new', {each}, xx=True)", ("1000", "0", "None")),
        *on_each_key("c.add({key}, 'new', {each})", (*SECONDS, "None")),
        *on_each_key("c.get_or_set({key}, {each})", ("None", "list, 1000", "'new', 0", "'new', None, 2")),
        *on_each_key("c.set_many({{{key}: 1, 'k': 'v'}}, {each}) or None", (*SECONDS, "None", "1000, 2")),
    ],
    "expiry": [
        *on_each_key("c.touch({key}, {each})", SECONDS),
        *on_each_key("c.expire({key}, {each})", SECONDS),
        *on_each_key("c.pexpire({key}, {each})", MILLISECONDS),
        *on_each_key("c.expire_at({key}, {each})", (*DATETIMES, "now + 1000", "str(now + 1000)", "0")),
        *on_each_key("c.pexpire_at({key}, {each})", (*DATETIMES, "1000 * now + 10**6", "f'{now + 1000}000'")),
        "c.persist('missing'), c.persist('expiring')",
        "c.touch('missing', None), c.touch('expiring', None)",
    ],
    "counters": [
        *on_each_key("c.incr({key}, {each})", ("1", "-9", "0", "'2'", "1, 2", "ignore_key_check=True")),
        *on_each_key("c.decr({key}, {each})", ("1", "-9", "version=1")),
        *on_each_key("c.incr_version({key}, {each})", ("", "2", "1, 2")),
        *on_each_key("c.decr_version({key})"),
    ],
    "deletions": [
        *on_each_key("c.delete({key}, {each})", ("", "2", "prefix='site'", "prefix='other'", "1, 'site'")),
        *(f"c.delete_many({keys})" for keys in ("['k']", "['expiring', 'expiring']", "iter(['expiring'])")),
        *(f"c.delete_pattern({each})" for each in ("'*'", "'[e]x*'", "'missing'", "7", "'*', version=2")),
        *(f"c.delete_pattern('*', {each})" for each in ("itersize=1", "prefix='site'", "prefix='other'")),
        *(f"sorted(c.keys({each}))" for each in ("'*'", "'p?rs*'", "'missing'", "'*', 2", "'*', '*'")),
        *(f"sorted(c.iter_keys('*', {each}))" for each in ("", "1", "version=2")),
        "c.clear(), c.close()",
    ],
    "locks": [
        *(f"bool(c.lock('job', timeout={each}).acquire())" for each in ("1000", "1000.5", "Decimal(1000)")),
        *(f"held(timeout={each}).release()" for each in ("None", "0", "1000", "1000, version=2")),
        *(f"(l := held({each})).owned(), l.locked()" for each in ("sleep=0.5", "client=None")),
        *(f"held().extend({each})" for each in ("1000", "Decimal(1000)", "-500", "-5000", "0", "0, True")),
        *(f"held().extend({each}, replace_ttl=True)" for each in ("2000", "500.5", "-1")),
        "held() and c.lock('job', blocking=False).acquire()",
        *(f"held() and c.lock('job').acquire(blocking_timeout={each})" for each in ("0", "-1", "0.01")),
        "held() and c.lock('job').acquire(sleep=0.01, blocking=False)",
        "bool(c.lock('job', timeout=1000, blocking_timeout=-1).acquire())",
        "(l := held()).extend(1000), l.reacquire()",
        "(l := held()).acquire(blocking=False), l.owned(), l.release(), l.owned(), l.locked()",
        "(l := held()).release(), l.release()",
        "(l := held(thread_local=False)) and in_thread(lambda: l.extend(1000))",
        "held() and c.lock('job').owned(), c.lock('job').locked(), c.has_key('job'), about(c.ttl('job'))",
        "held(key='{tenant}job') and sorted(c.keys('*'))",
        "held(key='{tenant}job').release(), sorted(c.keys('*')), c.delete_pattern('*')",
        *(f"(l := held()) and c.delete('job'), l.{each}" for each in ("owned()", "locked()", "release()")),
        *(f"(l := held()) and c.delete('job'), l.{each}" for each in ("extend(1)", "reacquire()")),
        *(f"c.lock('job', timeout=1000).{each}" for each in ("release()", "extend(1)", "reacquire()")),
        *(f"in_thread(held(thread_local={each}).release)" for each in (True, False)),
        *(f"in_thread(held(thread_local={each}).owned)" for each in (True, False)),
        *(f"inside(l := c.lock('job'), l.{each}), l.owned()" for each in ("owned", "locked", "release")),
        "inside(l := c.lock('job', timeout=1000), lambda: l.extend(1000))",
        "held() and inside(c.lock('job', blocking_timeout=0), int)",
        "server.lock('site:1:job', 1000).acquire(), (l := c.lock('job')).locked(), l.acquire(blocking=False)",
    ],
}
DOCUMENTED: dict[str, object] = {
    "c.set_many({'k': 1})": [],
    "c.delete_many([])": None,
    "list(c.iter_keys('*', 1, None, 1))": "error",
    "list(c.iter_keys('*', 1, server))": [],
    "c.persist('persistent')": True,
    "c.touch('persistent', None)": True,
    "c.set('k', None), c.incr_version('k')": (True, 2),
    "held() and c.clear(), c.lock('job').locked()": (None, True),
    "held() and c.delete_pattern('job')": 0,
    "server.set('other', 1), c.clear(), server.exists('other')": (True, None, 1),
    "held() and c.lock('job', blocking_timeout=0).acquire()": "LockError",
    "bool(c.lock('job', None, None, 0.1, True))": "error",
    "type(c.lock('job', timeout=1000).acquire()).__name__": "Held",
    "type(c.lock('job', timeout=1000).__enter__()).__name__": "Held",
    "bool(c.lock('job').acquire(0.1, True, 1))": "error",
    "(l := held(timeout=None)) and c.ttl('job') is None, l.release()": (False, None),
    "(l := held(timeout=None)).extend(0.001, True), l.reacquire(), l.release()": (True, True, None),
}
UNSUPPORTED = {
    "c.set('k', 1.5), c.incr('k')": "error",
    "c.set('k', 2**70), c.incr('k')": "error",
    "c.incr('expiring', 0.5)": "error",
    "c.get('expiring', client=server)": "error",
    "c.set('k', 1, 1000, 1, server)": "error",
    "c.delete_pattern('*', 1, 'other')": "error",
    "c.lock('job').acquire(token='mine')": "error",
    "bool(c.lock('job', client=server))": "error",
}


def about(ttl: int | None, units_per_s: int = 1) -> int | None:
    return ttl if ttl is None or ttl <= 0 else round(ttl / units_per_s / TTL_STEP_S)


def in_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def inside(lock, function):
    with lock:
        return function()


def evaluate(case: str, cache: Any, server: Any) -> tuple[Any, dict[str, Any]]:
    """Return the result or the kind of failure, and then the value and TTL of each key."""

    def held(key="job", **arguments):
        lock = cache.lock(key, **{"timeout": 1_000, **arguments})
        assert lock.acquire()
        return lock

    server.flushdb()
    cache.set("expiring", 5, 5_000)
    cache.set("persistent", 6, None)
    names = {
        **{"c": cache, "server": server, "now": int(time.time()), "DEFAULT_TIMEOUT": DEFAULT_TIMEOUT},
        **{"datetime": datetime.datetime, "TOKYO": datetime.timezone(datetime.timedelta(hours=9))},
        **{each.__name__: each for each in (datetime.timedelta, decimal.Decimal, fractions.Fraction)},
        **{each.__name__: each for each in (about, held, in_thread, inside)},
    }
    try:
        result = eval(case, names)
    except LockError, redis.exceptions.LockError:
        result = "LockError"
    except (ClusterError, redis.RedisError, AttributeError, TypeError, ValueError) as error:
        result = "not found" if "not found" in str(error) else "error"
    state = {}
    for name in map(bytes.decode, server.keys("site:*")):
        _, version, key = name.split(":", 2)
        if "job:" not in key:  # the other keys of our lock
            state[name] = (None if "job" in key else cache.get(key, version=version), about(server.ttl(name)))
    return result, state


@pytest.fixture
def compare(standalone_node):
    """A function that evaluates a case with our backend and then with the reference."""
    url = f"redis://127.0.0.1:{standalone_node.port}"
    params = {"KEY_PREFIX": "site", "TIMEOUT": "3000"}
    ours = ClusterCache(f"{url}/3", {**params, "OPTIONS": {"serializer": "pickle", "timeout_s": 60}})
    with redis.Redis.from_url(f"{url}/3") as our_server, redis.Redis.from_url(f"{url}/4") as their_server:
        yield lambda case, reference=RedisCache: (
            evaluate(case, ours, our_server),
            evaluate(case, reference(f"{url}/4", params), their_server),
        )


@pytest.mark.parametrize("group", EQUAL)
def test_calls_that_django_redis_accepts_have_the_same_result_and_effect(compare, group):
    outcomes = {case: compare(case) for case in EQUAL[group]}
    differences = [
        f"{case}: {ours!r:.300} instead of {theirs!r:.300}"
        for case, (ours, theirs) in outcomes.items()
        if theirs[0] != "error" and (repr(ours[0]), ours[1]) != (repr(theirs[0]), theirs[1])
    ]
    assert not differences, "\n".join(differences)


def test_other_differences_are_documented_or_reported(compare):
    for case, expected in (DOCUMENTED | UNSUPPORTED).items():
        (ours, _), (theirs, _) = compare(case)
        assert (case, ours) == (case, expected)
        assert theirs not in (ours, "error"), case


def test_timeouts_of_djangos_backend_have_the_same_effect(compare):
    for case in on_each_key("c.{each}({key}, 1, '1000')", ("set", "add", "get_or_set")):
        (_, ours), (_, theirs) = compare(case, DjangoCache)
        assert ours == theirs, case


def test_unknown_lock_argument_is_refused(compare):
    assert compare("c.lock('job', expire=60)")[0][0] == compare("c.alock('job', expire=60)")[0][0] == "error"


@pytest.mark.parametrize(
    ("reference", "location", "params"),
    [
        (DjangoCache, "{url}", {"TIMEOUT": "1000", "VERSION": "2", "KEY_PREFIX": "env"}),
        (DjangoCache, "{url}/2", {"TIMEOUT": None}),
        (DjangoCache, "{url}/1?db=2", {"TIMEOUT": "0"}),
        (
            DjangoCache,
            "{url}/2;{url}/2",
            {"KEY_FUNCTION": "django.core.cache.backends.base.default_key_func"},
        ),
        (DjangoCache, "{url}?socket_timeout=60&max_connections=5&client_name=site", {}),
        (DjangoCache, "{url}", {"OPTIONS": {"db": "2"}}),
        (DjangoCache, "{url}", {"OPTIONS": {"username": "site", "password": "secret", "protocol": "2"}}),
        (DjangoCache, "{login}", {"OPTIONS": {"username": None, "password": None}}),
        (DjangoCache, "{login}", {"OPTIONS": {"password": ""}}),
        (DjangoCache, "{url}", {"OPTIONS": {"socket_timeout": None, "max_connections": None}}),
        (RedisCache, "{url}/5", {"OPTIONS": {"USERNAME": "site", "PASSWORD": "secret"}}),
        (RedisCache, "{login}/6", {"OPTIONS": {"PASSWORD": "", "SOCKET_TIMEOUT": 0}}),
    ],
)
def test_settings_select_the_same_database_user_key_and_ttl(standalone_node, reference, location, params):
    address = f"127.0.0.1:{standalone_node.port}"
    location = location.format(url=f"redis://{address}", login=f"redis://site:secret@{address}")
    ours, theirs = ClusterCache(location, params), reference(location, params)
    their_client = (theirs.client if reference is RedisCache else theirs._cache).get_client
    effects = []
    with redis.Redis.from_url(f"redis://{address}") as admin:
        admin.execute_command("ACL SETUSER site on >secret ~* +@all")
        for cache, send in (
            (ours, ours._client.execute),
            (theirs, lambda *args: their_client().execute_command(*args)),
        ):
            admin.flushall()
            cache.set("k", 1)
            name = theirs.make_key("k")
            user = send("ACL", "WHOAMI")
            effects.append((user, list(admin.info("keyspace")), about(their_client().ttl(name))))
        admin.execute_command("ACL DELUSER site")
    assert effects[0] == effects[1]


def test_options_are_parsed_from_strings():
    def backend(**options):
        return ClusterCache("redis://127.0.0.1:1", {"OPTIONS": options})

    numbers = backend(
        SOCKET_TIMEOUT="2.5", max_connections="7", socket_connect_timeout="", compress_above="9"
    )
    options = numbers._client.options
    assert (options.timeout_s, options.pool_size_max, numbers._values.values.compress_above) == (2.5, 7, 9)
    for text in ("False", "0", "off"):
        cache = backend(
            **dict.fromkeys(("IGNORE_EXCEPTIONS", "enabled", "near_cache", "ssl", "retry_lost_writes"), text)
        )
        options = cache._client.options
        assert not any(
            (cache._ignore_exceptions, cache.enabled, options.retry_lost_writes, options.ssl_context)
        )
        assert cache.near_cache is None
        with override_settings(DJANGO_REDIS_IGNORE_EXCEPTIONS=text):
            assert not backend()._ignore_exceptions
    with pytest.raises(UsageError, match="option ignore_exceptions"):
        backend(ignore_exceptions="flase")


@pytest.mark.parametrize("scheme", ["redis", "rediss"])
def test_empty_string_selects_the_default_of_every_option_except_enabled(scheme):
    def state(options):
        cache = ClusterCache(f"{scheme}://127.0.0.1:1", {"OPTIONS": options})
        client = cache._client.options
        return cache.enabled, cache.near_cache, cache._cache_options, client, bool(client.ssl_context)

    own = ["ignore_exceptions", "IGNORE_EXCEPTIONS", "near_cache", "serializer", "verify_hits"]
    for name in (*own, *Settings.__annotations__):
        assert state({name: ""}) == state({}), name
    assert state({"enabled": ""}) == state({"enabled": False})


def test_error_for_connection_pool_kwargs_names_the_replacement():
    with pytest.raises(TypeError, match="pool_size_max"):
        ClusterCache("redis://127.0.0.1:1", {"OPTIONS": {"CONNECTION_POOL_KWARGS": {}}}).get("k")


@pytest.mark.parametrize(
    "options",
    [
        {"db": "first"},
        {"pool_class": "redis.BlockingConnectionPool"},
        {"serializer": "django.core.cache.backends.redis.RedisSerializer"},
        {"CONNECTION_POOL_KWARGS": {"max_connections": 5}},
    ],
)
def test_unsupported_option_raises_despite_ignore_exceptions(options):
    with pytest.raises((TypeError, ValueError, ClusterError), match=next(iter(options))):
        ClusterCache("redis://127.0.0.1:1", {"OPTIONS": {**options, "ignore_exceptions": True}}).get("k")
