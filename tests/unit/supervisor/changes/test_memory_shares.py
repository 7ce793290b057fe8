"""Per-node memory limits: the `--cache` budget and per-port settings."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from unit.supervisor.planning import planned_config

from pycluster.cli.options.parser import parse_options
from pycluster.runtime import redis_conf
from pycluster.supervisor.changes.checks import settings_validation
from pycluster.supervisor.changes.live_settings import changed_settings
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration import memory
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import (
    cache_bytes,
    parse_cache_size,
)
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.diagnostics.checks.setting_checks import check_cache_overrides
from pycluster.supervisor.directory import adoption, node_settings
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError


def make_config(*, cache: str | None = None, ports: str = "", **settings: str) -> ClusterConfig:
    """Return a cluster with four sharded nodes, plus two for each plain port."""
    requests, port_settings = parse_ports({"plain": ports.split()})
    options = UpOptions(
        nodes=4,
        replicas=1,
        ports=requests,
        port_settings=port_settings,
        cache=cache,
        settings={name.replace("_", "-"): value for name, value in settings.items()},
    )
    return planned_config(options)


def limits(config: ClusterConfig) -> dict[int, tuple[str | None, str | None]]:
    """Return maxmemory and eviction policy by plain port. Key 0 stands for the sharded nodes."""
    settings = {plan.plain_port: node_settings.effective_settings(config, plan) for plan in config.nodes}
    return {port: (own.get("maxmemory"), own.get("maxmemory-policy")) for port, own in settings.items()}


def test_cache_size_is_split_across_nodes() -> None:
    assert limits(make_config()) == {0: (None, None)}
    config = make_config(cache="800mb", ports="6379 6380,maxmemory=100mb,maxmemory-policy=allkeys-lfu")
    assert limits(config) == {
        0: ("100mb", memory.CACHE_POLICY_DEFAULT),
        6379: ("100mb", "noeviction"),
        6380: ("100mb", "allkeys-lfu"),
    }
    grown = config.with_plain_port(6381, [7100, 7101])
    assert (
        limits(grown)[0]
        == (limits(grown)[6381][0], memory.CACHE_POLICY_DEFAULT)
        == ("75mb", "allkeys-s3fifo")
    )
    assert limits(make_config(cache="400mb", maxmemory_policy="allkeys-lfu")) == {0: ("100mb", "allkeys-lfu")}


def test_plain_port_is_closed_by_assigning_it_zero() -> None:
    ports, settings = parse_ports({"plain": ["6379=0", "6380,maxmemory=0"]})
    assert ports == (Port(6379, "plain", is_closed=True), Port(6380, "plain"))
    assert settings == {6380: {"maxmemory": "0"}}
    with pytest.raises(InputError, match="6379 cannot be both opened and closed"):
        parse_ports({"plain": ["6379=0", "6379,maxmemory=1gb"]})


def test_plain_ports_inherit_global_settings_if_no_cache_size_is_set() -> None:
    config = make_config(ports="6379 6380,maxmemory=1.5gb", maxmemory="50mb", maxmemory_policy="allkeys-lru")
    assert limits(config) == {
        port: (size, "allkeys-lru") for port, size in ((0, "50mb"), (6379, "50mb"), (6380, "1536mb"))
    }


def test_later_options_override_earlier_ones() -> None:
    config = make_config(maxmemory="50mb", maxmemory_policy="noeviction").with_cache_budget("400mb")
    assert limits(config) == {0: ("100mb", "allkeys-s3fifo")}
    assert limits(config.with_settings({"maxmemory": "50mb"})) == {0: ("50mb", None)}
    assert limits(config.with_cache_budget("0")) == {0: (None, None)}
    assert limits(make_config(maxmemory="50mb").with_cache_budget("0")) == {0: ("50mb", None)}
    ports = make_config(ports="6380,maxmemory=100mb,maxmemory-policy=allkeys-lru")
    ports = ports.with_port_settings({6380: {"maxmemory": "", "maxmemory-samples": "10"}})
    assert ports.port_settings == {6380: {"maxmemory-policy": "allkeys-lru", "maxmemory-samples": "10"}}


def test_new_cache_size_keeps_noeviction() -> None:
    config = make_config().with_cache_budget("400mb").with_settings({"maxmemory-policy": "noeviction"})
    assert limits(config.with_cache_budget("800mb")) == {0: ("200mb", "noeviction")}


def test_running_nodes_receive_only_their_changed_settings() -> None:
    before = make_config(ports="6379 6380,maxmemory=100mb")
    after = before.with_cache_budget("400mb").with_port_settings({6380: {"maxmemory": ""}})
    sharded, *_, plain, _ = before.nodes
    assert changed_settings(before, after, sharded) == {
        "maxmemory": "50mb",
        "maxmemory-policy": "allkeys-s3fifo",
    }
    assert changed_settings(before, after, plain) == {"maxmemory": "50mb", "maxmemory-policy": "noeviction"}
    assert changed_settings(after, before, sharded) == {"maxmemory": "0", "maxmemory-policy": "noeviction"}


def test_config_file_omits_unused_fields_for_older_versions() -> None:
    assert not {"cache", "port_settings"} & to_plain(make_config(ports="6379")).keys()
    config = make_config(cache="60%", ports="6380,maxmemory=100mb")
    plain = to_plain(config)
    # JSON object keys are strings.
    plain["port_settings"] = {str(port): own for port, own in plain["port_settings"].items()}
    assert from_plain(plain) == config


def test_percentage_refers_to_available_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory, "total_memory_bytes", lambda _pid: 1_000)
    assert [cache_bytes(text) for text in ("60%", "12.5%", "8gb", "1.5gb")] == [600, 125, 8 << 30, 3 << 29]
    assert [parse_cache_size(text) for text in ("60%", "0", "0mb")] == ["60%", "0", "0"]


@pytest.mark.parametrize("text", ["", "lots", "0%", "101%", "%", "-1gb", "8 gb", "nan%"])
def test_invalid_cache_size_is_rejected_with_example(text: str) -> None:
    with pytest.raises(InputError, match="such as 8gb or 80%"):
        parse_cache_size(text)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("abc", "expected PORT or PORT,maxmemory=2gb"),
        ("0", "expected PORT or"),
        ("x=0", "expected PORT or"),
        ("6380,maxmemory", "expected PORT or"),
        ("6380;maxmemory=1gb", "expected PORT or"),
        ("6380,maxmemory=lots", "6380: maxmemory 'lots': argument must be a memory value"),
        ("6380,maxmemory-policy=lru", "6380: maxmemory-policy 'lru': argument(s) must be one of"),
        ("6380,eviction-protect=a:*,b:*", "6380: eviction-protect 'a:*,b:*': separate patterns with spaces"),
        ("6380,policy=allkeys-lru", "policy cannot be set per port; did you mean maxmemory-policy?"),
        ("6380,maxmemry=1gb", "maxmemry cannot be set per port; did you mean maxmemory?"),
        ("6380,hz=20", "hz cannot be set per port"),
    ],
)
def test_invalid_plain_port_setting_is_named(text: str, problem: str) -> None:
    with pytest.raises(InputError) as refused:
        parse_ports({"plain": [text]})
    assert problem in str(refused.value)


def test_patterns_may_contain_spaces_and_commas() -> None:
    read = parse_ports({"plain": ["6379", "6380,eviction-protect=celery* a[,]b*,maxmemory=1gb"]})[1]
    assert read == {6380: {"eviction-protect": "celery* a[,]b*", "maxmemory": "1gb"}}


def test_repeated_patterns_accumulate() -> None:
    both = {"eviction-protect": "a:* b:*"}
    assert parse_options(["--eviction-protect", "a:*", "--eviction-protect", "b:*"]) == both
    assert redis_conf.settings_of(redis_conf.parse("eviction-protect a:*\neviction-protect b:*")) == both
    assert parse_ports({"plain": ["6380,eviction-protect=a:*,eviction-protect=b:*"]})[1] == {6380: both}
    assert parse_ports({"plain": ["6380,eviction-protect=a:*", "6380,eviction-protect=b:*"]})[1] == {
        6380: both
    }


def test_cache_size_is_rejected_if_undersized_or_combined_with_maxmemory() -> None:
    with pytest.raises(InputError, match=r"--cache 40mb is too small: it leaves 10\.0 MiB per node"):
        make_config(cache="40mb")
    with pytest.raises(
        InputError, match=r"--cache 400mb is too small: it leaves 0\.0 MiB.*per-port maxmemory"
    ):
        make_config(cache="400mb", ports="6380,maxmemory=1gb")
    with pytest.raises(InputError, match=r"--cache .* --maxmemory .* cannot be combined"):
        make_config(cache="400mb", maxmemory="50mb")


def test_memory_limit_below_unevictable_memory_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before, directory = make_config(cache="600mb", ports="6379"), ClusterDirectory(tmp_path)
    alive = {plan.node_id: SimpleNamespace(identity=SimpleNamespace(pid=0)) for plan in before.nodes}
    monkeypatch.setattr(adoption, "running_nodes", lambda *_: alive)
    monkeypatch.setattr(
        settings_validation, "execute", lambda *_: [f"used_memory:{80 << 20}", ["maxmemory", "1"]]
    )
    queue = ", ".join(plan.name for plan in before.nodes if plan.plain_port)
    for after in (before.with_cache_budget("450mb"), before.with_plain_port(6381, [7100, 7101])):
        with pytest.raises(
            InputError,
            match=f"^{queue}: .* 75mb would make the node reject writes; give port .*Nothing has changed",
        ):
            settings_validation.check_maxmemory_shares(directory, before, after)
    after = before.with_cache_budget("540mb")
    settings_validation.check_maxmemory_shares(directory, before, after)
    # A node that is already full may get any increase, however small.
    settings_validation.check_maxmemory_shares(
        directory, before.with_cache_budget("300mb"), before.with_cache_budget("360mb")
    )
    assert node_settings.describe_share_change(before, after) == [
        "each node's share of the cache is now 90mb (was 100mb)"
    ]
    assert node_settings.describe_share_change(before, before) == []
    assert node_settings.describe_share_change(before, before.with_cache_budget("0")) == [
        "nodes now have no memory limit (was 100mb each); set one with --maxmemory"
    ]
    with pytest.raises(InputError, match="add a unit, such as 60mb"):
        node_settings.check_maxmemory_share(before.with_cache_budget("60"))


@pytest.mark.parametrize(
    ("cache", "entry", "value", "are_notes"),
    [
        ("600mb", "port 0 maxmemory", "1gb", [False]),
        ("600mb", "port 6379 maxmemory", "0", [False]),
        ("600mb", "port 0 maxmemory", "50mb", [True]),
        ("600mb", "port 6380 maxmemory", "1gb", []),
        ("600mb", "port 0 hz", "20", []),
        (None, "port 0 maxmemory", "1gb", []),
    ],
)
def test_doctor_reports_a_port_limit_that_overrides_the_cache_size(
    cache: str | None, entry: str, value: str, are_notes: list[bool]
) -> None:
    config = make_config(cache=cache, ports="6379").with_cluster_wide_change({entry: value})
    findings = list(check_cache_overrides(config, str))
    assert [each.is_note for each in findings] == are_notes
    assert all(each.command == "config unset maxmemory" for each in findings)
