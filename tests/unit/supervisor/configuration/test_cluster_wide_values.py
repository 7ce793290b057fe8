"""Effective node settings on a host when the cluster has cluster-wide settings."""

from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.directory.node_settings import effective_settings


def _cluster_wide(**values: str) -> ClusterSettings:
    entries = [
        ClusterSetting(name=name.replace("_", "-"), value=value, version=7) for name, value in values.items()
    ]
    return ClusterSettings(version=7, entries=tuple(sorted(entries, key=lambda each: each.name)))


def _config(**settings: str) -> ClusterConfig:
    return UpOptions(nodes=1, replicas=0, settings=settings).new_config()


def test_cluster_wide_value_overrides_but_preserves_host_value() -> None:
    config = _config(maxmemory="100mb", hz="20").with_cluster_wide_settings(_cluster_wide(maxmemory="200mb"))
    assert (config.settings["maxmemory"], config.settings["hz"]) == ("200mb", "20")
    later = config.with_settings({"maxmemory": "300mb"})
    assert later.settings["maxmemory"] == "200mb"
    assert later.with_cluster_wide_settings(_cluster_wide()).settings["maxmemory"] == "300mb"


def test_cluster_wide_maxmemory_overrides_cache_share() -> None:
    config = _config().with_cache_budget("1gb")
    [node] = config.nodes
    assert effective_settings(config, node)["maxmemory"] == "1024mb"
    assert (
        effective_settings(config.with_cluster_wide_settings(_cluster_wide(maxmemory="200mb")), node)[
            "maxmemory"
        ]
        == "200mb"
    )


def test_cluster_wide_save_enables_stop_writes_on_bgsave_error() -> None:
    config = _config()
    assert config.settings["stop-writes-on-bgsave-error"] == "no"
    assert (
        config.with_cluster_wide_settings(_cluster_wide(save="60 1")).settings["stop-writes-on-bgsave-error"]
        == "yes"
    )


def test_config_file_stores_host_and_cluster_wide_values_separately() -> None:
    config = _config(hz="20")
    assert "common" not in to_plain(config)
    common = ClusterSettings(version=7, entries=(ClusterSetting(name="user ada", value="on ~*", version=7),))
    with_user = config.with_cluster_wide_settings(common)
    plain = to_plain(with_user)
    assert (plain["settings"]["hz"], plain["common"]) == (
        "20",
        {"user ada": {"value": "on ~*", "version": 7}},
    )
    assert from_plain(plain) == with_user
    assert from_plain(to_plain(with_user)).settings[USERS] == "ada on ~*"
