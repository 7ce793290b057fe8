"""Which shards get replicated mode by default."""

import pytest

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.errors import InputError

PORT = 6379


def _config(settings: dict[str, str], overrides: dict[str, str], replicas: int = 1) -> ClusterConfig:
    ports = (Port(PORT, "redis"), Port(6380, "plain"))
    options = UpOptions(ports=ports, settings=settings, port_settings={PORT: overrides}, replicas=replicas)
    return options.new_config()


def _replicated_ports(config: ClusterConfig) -> list[int]:
    defaults = {
        port: shard_settings(config, port).values.get("consistency-default") for port in (0, PORT, 6380)
    }
    return [port for port, default in defaults.items() if default == "replicated"]


@pytest.mark.parametrize(
    ("settings", "overrides", "expected"),
    [
        ({}, {}, [PORT]),
        ({"maxmemory-policy": "allkeys-lru", "save": ""}, {}, [PORT]),
        ({}, {"maxmemory-policy": "allkeys-lru"}, []),
        ({"consistency": "eventual"}, {}, []),
        ({"consistency": "acknowledged"}, {}, [PORT]),
        ({}, {"consistency": "eventual"}, []),
    ],
)
def test_only_a_redis_port_that_is_a_store_and_is_not_explicitly_eventual_has_the_replicated_default(
    settings: dict[str, str], overrides: dict[str, str], expected: list[int]
) -> None:
    assert _replicated_ports(_config(settings, overrides)) == expected


@pytest.mark.parametrize(("settings", "expected"), [({}, None), ({"consistency": "eventual"}, "eventual")])
def test_only_explicit_eventual_mode_ends_the_wait_of_deletions(
    settings: dict[str, str], expected: str | None
) -> None:
    assert shard_settings(_config(settings, {}), 0).values.get("consistency-default") == expected


def test_acknowledged_port_needs_a_replica() -> None:
    with pytest.raises(InputError, match="raise --replicas"):
        _config({}, {"consistency": "acknowledged"}, replicas=0)
