"""The precedence of settings, and the sources that `config get --explain` reports."""

from contextlib import closing
from pathlib import Path

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.node.member.engine_setup import create_member_engine
from pycluster.node.settings.layers import Source, resolve_node
from pycluster.node.spec import NodeSpec
from pycluster.runtime.own_certificate import passing_certificate
from pycluster.supervisor.configuration.resolver import resolve_host, resolve_shard
from pycluster.supervisor.diagnostics.cluster_settings import explain_node

POLICY, STOP_WRITES, PROTECT = "maxmemory-policy", "stop-writes-on-bgsave-error", "eviction-protect"
NAMES = ("maxmemory", POLICY, STOP_WRITES, PROTECT, "save", "hz")
LAYERS = st.dictionaries(st.sampled_from(NAMES), st.sampled_from(["", "a", "b", "c"]))


@attrs.frozen
class Layers:
    host: dict[str, str]
    defaulted: set[str]
    cluster_wide: dict[str, str]
    cache_share: str
    kind: str
    port: dict[str, str]
    saved: dict[str, str]

    def expected(self, name: str) -> tuple[str | None, Source]:
        """Return the first rule that applies to `name`. The rules are in descending order of precedence."""
        has_cache, is_memcached = bool(self.cache_share), self.kind == "memcached"
        memcached = {"maxmemory": "64mb", POLICY: "allkeys-s3fifo", STOP_WRITES: "no", PROTECT: None}
        implies_stop = name == STOP_WRITES and name in self.defaulted and "save" in self.cluster_wide
        rules = [
            (name in self.saved, self.saved.get(name), Source.SAVED),
            (name in self.port, self.port.get(name), Source.PORT),
            (is_memcached and has_cache and name == "maxmemory", self.cache_share, Source.CACHE),
            (is_memcached and name in memcached, memcached.get(name), Source.MEMCACHED),
            (has_cache and self.kind == "plain" and name == POLICY, "noeviction", Source.CACHE),
            (name in self.cluster_wide, self.cluster_wide.get(name), Source.CLUSTER_WIDE),
            (implies_stop, "yes", Source.CLUSTER_WIDE),
            (has_cache and name == "maxmemory", self.cache_share, Source.CACHE),
            (name in self.host and name not in self.defaulted, self.host.get(name), Source.HOST),
            (has_cache and name == POLICY and name not in self.host, "allkeys-s3fifo", Source.CACHE),
            (True, self.host.get(name), Source.DEFAULT),
        ]
        return next((value, source) for applies, value, source in rules if applies)


@given(
    st.builds(
        Layers,
        host=LAYERS,
        defaulted=st.sets(st.sampled_from(["save", STOP_WRITES])),
        cluster_wide=LAYERS,
        cache_share=st.sampled_from(["", "32mb"]),
        kind=st.sampled_from(["sharded", "plain", "memcached"]),
        port=LAYERS,
        saved=LAYERS,
    )
)
def test_each_setting_comes_from_the_layer_with_the_highest_precedence(layers: Layers) -> None:
    arguments = (layers.host, layers.defaulted, layers.cluster_wide)
    host = resolve_host(*arguments)
    resolved = resolve_shard(
        host,
        cache_share=layers.cache_share,
        is_plain=layers.kind != "sharded",
        is_memcached_only=layers.kind == "memcached",
        overrides=layers.port,
    ).overridden(Source.SAVED, layers.saved)
    for name in NAMES:
        assert (resolved.values.get(name), resolved.source(name)) == layers.expected(name), name
    assert host == resolve_host(*arguments), "resolving a shard must not modify the host's settings"


def test_cluster_wide_user_replaces_only_that_user() -> None:
    resolved = resolve_host({"user": "ann on\nbob on\ncy on"}, (), {"user bob": "off", "user cy": ""})
    assert resolved.values.keys() == {"user"}
    assert resolved.values["user"].splitlines() == ["ann on", "bob off"]
    assert resolved.source("user") is Source.CLUSTER_WIDE


@pytest.mark.parametrize(
    ("host", "name", "current", "expected"),
    [
        ({}, "hz", "10", ("10", Source.DEFAULT)),
        ({}, "hz", "20", ("20", Source.RUNTIME)),
        ({"maxmemory": "1kb"}, "maxmemory", "1024", ("1024", Source.HOST)),
        ({"slave-priority": "5"}, "replica-priority", "5", ("5", Source.HOST)),
        ({"replica-priority": "5"}, "slave-priority", "5", ("5", Source.HOST)),
        ({"requirepass": "old"}, "requirepass", "old", ("(hidden)", Source.HOST)),
        ({"requirepass": "old"}, "requirepass", "new", ("(hidden)", Source.RUNTIME)),
        ({}, "key-load-delay", "5", ("5", Source.RUNTIME)),
        ({}, "slaveof", "127.0.0.1 7000", ("127.0.0.1 7000", Source.NODE)),
        ({"databases": "4"}, "databases", "1", ("1", Source.NODE)),
        ({}, "setting-of-a-newer-version", "1", ("1", Source.DEFAULT)),
    ],
)
def test_current_value_is_attributed_to_its_source(
    host: dict[str, str], name: str, current: str, expected: tuple[str, Source]
) -> None:
    assert explain_node(resolve_host(host, (), {}), {name: current}, is_plain=False) == {name: expected}


def test_defaults_that_depend_on_a_certificate_are_not_runtime_changes() -> None:
    current = {"tls-required": "yes", "tls-cluster": "yes", "tls-auto-reload-interval": "10"}
    with passing_certificate("secret") as files:
        explained = explain_node(resolve_node(resolve_host(files, (), {}), {}), current, is_plain=False)
    assert explained == {name: (value, Source.DEFAULT) for name, value in current.items()}


def test_node_starts_with_the_values_that_the_resolver_predicts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "node.conf").write_text("hz 30\n")
    host = resolve_host({"hz": "20", "timeout": "7"}, (), {})
    predicted = resolve_node(host, {"hz": "30"})
    assert predicted.sources == {"hz": Source.SAVED, "timeout": Source.HOST}
    spec = NodeSpec(
        node_id="a" * 40,
        run_id="b" * 40,
        name="7000",
        host="127.0.0.1",
        port=7000,
        directory=tmp_path,
        bus_socket=tmp_path / "bus.sock",
        settings=host.values,
    )
    with closing(create_member_engine(spec)[0]) as engine:
        assert predicted.values.items() <= engine.config_get("*").items()
