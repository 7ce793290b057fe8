import copy
import pickle
import ssl
from types import SimpleNamespace
from typing import Any

import pytest
from redis.cluster import ClusterNode

from pycluster.client import AsyncCluster, Cluster, ReadFrom
from pycluster.client.errors import UsageError
from pycluster.client.url import parse_url


@pytest.mark.parametrize("client", [Cluster, AsyncCluster])
def test_redis_py_arguments_map_to_client_options(client: Any) -> None:
    one = client(
        startup_nodes=[ClusterNode("127.0.0.2", 7001), SimpleNamespace(host="b", port="7002"), ("c", 7003)],
        socket_timeout=2,
        socket_connect_timeout=None,
        max_connections=4,
        read_from_replicas=True,
    )
    assert one._executor.router.seeds == (("127.0.0.2", 7001), ("b", 7002), ("c", 7003))
    assert (one.options.timeout_s, one.options.connect_timeout_s, one.options.pool_size_max) == (2, 1.0, 4)
    assert one.options.read_from is ReadFrom.ANY


def test_url_can_be_combined_with_keyword_arguments() -> None:
    one = Cluster(url="redis://:secret@a:1,b:2?timeout_s=3", client_name="me")
    assert one._executor.router.seeds == (("a", 1), ("b", 2))
    assert (one.options.password, one.options.timeout_s, one.options.client_name) == ("secret", 3.0, "me")


def test_unknown_or_conflicting_arguments_are_rejected_by_name() -> None:
    for settings in ({"retry": 3}, {"ssl_nonsense": True}):
        with pytest.raises(TypeError, match=next(iter(settings))):
            Cluster(**settings)
    with pytest.raises(UsageError, match="socket_timeout is an alias of timeout_s"):
        Cluster(socket_timeout=1, timeout_s=2)


@pytest.mark.parametrize(
    ("host", "message"),
    [("127.0.0.1:7000", "includes a port"), (7000, "must be a str"), ("redis://a:1", "from_url")],
)
def test_invalid_host_is_rejected_early_without_leaking_a_password(host: Any, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        Cluster(host)
    for login in ("ada:cret@a:1", "redis//:cret@a", "redis:/:cret@a:1"):
        with pytest.raises(UsageError, match="from_url") as caught:
            Cluster(seeds=[(login, 7000)])
        assert "cret" not in str(caught.value)
    assert Cluster("::1", 7000)._executor.router.seeds == (("::1", 7000),)


def test_tls_verifies_certificates_and_hostnames_by_default() -> None:
    context = Cluster.from_url("rediss://host").options.ssl_context
    assert context is not None
    assert (context.check_hostname, context.verify_mode) == (True, ssl.CERT_REQUIRED)
    assert Cluster().options.ssl_context is None
    assert Cluster(ssl_ca_certs=None, ssl_cert_reqs=None).options.ssl_context is None


@pytest.mark.parametrize("given", ["none", "CERT_NONE", None, 0, ssl.CERT_NONE])
def test_every_redis_py_spelling_of_cert_none_disables_verification(given: Any) -> None:
    as_text = Cluster.from_url(f"rediss://host?ssl_cert_reqs={getattr(given, 'name', given)}")
    for client in (Cluster(ssl=True, ssl_cert_reqs=given), as_text):
        context = client.options.ssl_context
        assert context is not None
        assert (context.check_hostname, context.verify_mode) == (False, ssl.CERT_NONE)


def test_unknown_ssl_cert_reqs_value_is_rejected() -> None:
    for make in (
        lambda: Cluster(ssl=True, ssl_cert_reqs="some"),
        lambda: parse_url("rediss://h?ssl_cert_reqs=3"),
    ):
        with pytest.raises(UsageError, match="ssl_cert_reqs"):
            make()


@pytest.mark.parametrize("client", [Cluster, AsyncCluster])
def test_pickled_or_copied_client_is_a_new_client_with_the_same_settings(
    client: Any,
) -> None:
    one = client("a", 1, seeds=[("b", 2)], password="secret", timeout_s=2, read_from=ReadFrom.ANY)
    for other in (pickle.loads(pickle.dumps(one)), copy.copy(one), copy.deepcopy(one)):
        assert type(other) is client
        assert other.options == one.options
        assert other._executor.router.seeds == (("a", 1), ("b", 2))
        assert other._executor is not one._executor


def test_client_repr_shows_the_seeds_but_not_the_password() -> None:
    assert repr(Cluster("a", 1, seeds=[("b", 2)], password="secret")) == "<Cluster a:1,b:2>"
