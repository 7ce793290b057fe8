"""The default of protected mode, for new clusters and for those of release 0.9.0."""

from pathlib import Path

import attrs
import pytest

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import PROTECTED_DEFAULT_MARK, is_protected
from pycluster.supervisor.configuration.persistence_defaults import inherited_marks
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.migrations.protected_mode import migrate_protected_mode
from pycluster.supervisor.directory.node_settings import effective_settings


def earlier_config(bind: str, settings: dict[str, str]) -> ClusterConfig:
    config = UpOptions(nodes=1, replicas=0, bind=bind, settings=settings).new_config()
    return attrs.evolve(config, defaulted=tuple({*config.defaulted} - {PROTECTED_DEFAULT_MARK}))


def has_protected_nodes(config: ClusterConfig) -> bool:
    return is_protected(effective_settings(config, config.nodes[0]))


def test_new_cluster_and_its_joining_hosts_are_protected() -> None:
    config = UpOptions(nodes=1, replicas=0, bind="*").new_config()
    assert has_protected_nodes(config)
    assert PROTECTED_DEFAULT_MARK in inherited_marks(config.defaulted)
    assert not has_protected_nodes(config.with_cluster_wide_change({"protected-mode": "no"}))


@pytest.mark.parametrize(
    ("bind", "settings", "stored"),
    [
        ("*", {}, "no"),
        ("127.0.0.1 10.0.0.1", {"user": "ada on >secret"}, "no"),
        ("127.0.0.1", {"tls-cert-file": "a.crt"}, "no"),
        # A node of release 0.9.0 would refuse every user.
        ("*", {"user": "default off nopass"}, "no"),
        ("*", {"protected-mode": "yes"}, "yes"),
        ("*", {"requirepass": "secret"}, None),
        ("*", {"user": "default on >secret"}, None),
        ("127.0.0.1", {}, None),
        ("127.0.0.1", {"tls-cert-file": "a.crt", "unixsocketperm": "777"}, None),
    ],
)
def test_open_cluster_keeps_its_clients_by_an_explicit_setting(
    tmp_path: Path, bind: str, settings: dict[str, str], stored: str | None
) -> None:
    before = earlier_config(bind, settings)
    after = migrate_protected_mode(ClusterDirectory(tmp_path), before, before=before)
    assert after.given.get("protected-mode") == stored
    assert has_protected_nodes(after) is (stored != "no")
    assert migrate_protected_mode(ClusterDirectory(tmp_path), after, before=after) == after


def test_public_console_counts_as_open(tmp_path: Path) -> None:
    before = attrs.evolve(earlier_config("127.0.0.1", {}), console_port=8080, console_bind="0.0.0.0")
    assert not has_protected_nodes(migrate_protected_mode(ClusterDirectory(tmp_path), before, before=before))


def test_address_that_the_upgrading_command_adds_is_protected(tmp_path: Path) -> None:
    before = earlier_config("127.0.0.1", {})
    after = migrate_protected_mode(ClusterDirectory(tmp_path), attrs.evolve(before, bind="*"), before=before)
    assert has_protected_nodes(after)
