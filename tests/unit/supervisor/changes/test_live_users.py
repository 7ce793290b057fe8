"""Commands sent to running nodes when the cluster's users or settings change."""

from pathlib import Path
from typing import Any

import hiredis
import pytest

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.changes import live_settings
from pycluster.supervisor.changes.live_settings import (
    acl_user_commands,
    apply_to_running_nodes,
    changed_settings,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory


def _all_running(_directory: ClusterDirectory, config: ClusterConfig) -> dict[str, adoption.RunningNode]:
    """Report nodes without a settings socket, as while they start."""
    return {plan.node_id: adoption.RunningNode(ProcessIdentity(plan.port, 1), "") for plan in config.nodes}


def test_user_update_resets_every_user_to_its_configured_rules() -> None:
    lines = 'ada on ">a b" ~*\nbob off'
    default = ("ACL", "SETUSER", "default", "reset", "on", ">secret", "allkeys", "allchannels", "allcommands")
    users = [
        ("ACL", "SETUSER", "ada", "reset", "on", ">a b", "~*"),
        ("ACL", "SETUSER", "bob", "reset", "off"),
    ]
    assert acl_user_commands(lines, "secret") == [default, *users]
    assert acl_user_commands("default off", "") == [("ACL", "SETUSER", "default", "reset", "off")]


def test_user_change_is_marked_unapplied_if_listing_users_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def execute(_target: object, commands: list[tuple[str, ...]]) -> list[Any]:
        busy = hiredis.ReplyError("BUSY a script runs")
        return [busy if args == ("ACL", "USERS") else "OK" for args in commands]

    before = UpOptions(nodes=1, replicas=0).new_config()
    monkeypatch.setattr(adoption, "running_nodes", _all_running)
    monkeypatch.setattr(live_settings, "execute", execute)
    after = before.with_settings({USERS: "ada on"})
    [progress] = apply_to_running_nodes(ClusterDirectory(tmp_path), before, after).progress.values()
    assert ([*progress.pending], progress.errors, progress.silence) == ([USERS], {}, "a script runs")


def test_per_user_change_leaves_other_users_untouched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[tuple[str, ...]] = []

    def execute(_target: object, commands: list[tuple[str, ...]]) -> list[Any]:
        sent.extend(commands)
        return [["ada", "bob", "default", "eve"] if args == ("ACL", "USERS") else "OK" for args in commands]

    before = UpOptions(nodes=1, replicas=0).new_config().with_settings({USERS: "ada on\nbob on"})
    monkeypatch.setattr(adoption, "running_nodes", _all_running)
    monkeypatch.setattr(live_settings, "execute", execute)
    rules = {"user ada": "off", "user bob": ""}
    after = before.with_cluster_wide_change(rules)
    assert after.settings[USERS] == "ada off"
    assert not apply_to_running_nodes(ClusterDirectory(tmp_path), before, after, dropped=[*rules]).problems
    set_ada = ("ACL", "SETUSER", "ada", "reset", "off", "resetchannels", "-@all")
    assert sent == [("ACL", "USERS"), set_ada, ("ACL", "DELUSER", "bob")]


def test_unset_setting_is_reset_to_default_even_if_config_is_unchanged() -> None:
    config = UpOptions(nodes=1, replicas=0).new_config()
    [node] = config.nodes
    assert changed_settings(config, config, node, ["hz"]) == {"hz": "10"}


def test_identical_rejections_from_several_nodes_are_merged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusal = hiredis.ReplyError("ERR CONFIG SET failed")
    before = UpOptions(nodes=2, replicas=0, port=7000).new_config()
    monkeypatch.setattr(adoption, "running_nodes", _all_running)
    monkeypatch.setattr(live_settings, "execute", lambda _target, commands: [refusal for _ in commands])
    outcome = apply_to_running_nodes(ClusterDirectory(tmp_path), before, before.with_settings({"hz": "20"}))
    assert (outcome.problems, outcome.settings_rejected) == (("7000, 7001: ERR CONFIG SET failed",), True)


def test_node_without_a_settings_socket_gets_a_missed_change_with_the_next_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[tuple[str, ...]] = []

    def refuse(_target: object, _commands: object) -> list[Any]:
        raise PermissionError("ERR max number of clients reached")

    def execute(_target: object, commands: list[tuple[str, ...]]) -> list[Any]:
        sent.extend(commands)
        return ["OK"] * len(commands)

    directory, before = ClusterDirectory(tmp_path), UpOptions(nodes=1, replicas=0).new_config()
    after = before.with_settings({"hz": "20"})
    monkeypatch.setattr(adoption, "running_nodes", _all_running)
    monkeypatch.setattr(live_settings, "execute", refuse)
    missed = apply_to_running_nodes(directory, before, after).progress
    [problem] = [each.describe() for each in missed.values()]
    assert problem.startswith("has not applied hz: not responding (ERR max number of clients reached)")
    monkeypatch.setattr(live_settings, "execute", execute)
    [progress] = apply_to_running_nodes(directory, after, after, previous=missed).progress.values()
    assert (sent, progress) == ([("CONFIG", "SET", "hz", "20")], live_settings.NodeProgress())
