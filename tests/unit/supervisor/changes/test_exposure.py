"""Warnings from `up` when the cluster is reachable over the network without authentication."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.cli.commands.node import node
from pycluster.supervisor.changes.checks.exposure import (
    exposure_warnings,
    memcached_auth_notes,
    password_warnings,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.open_users import passwordless_users
from pycluster.supervisor.directory.layout import ClusterDirectory

UNPROTECTED = {"protected-mode": "no"}


@pytest.mark.parametrize(
    ("bind", "settings", "warns"),
    [
        ("127.0.0.1 -::1", {}, False),
        ("0.0.0.0", {}, True),
        ("127.0.0.1 10.0.0.1", {}, True),
        ("*", {"requirepass": "secret"}, False),
        ("*", {"protected-mode": "yes"}, False),
        ("*", {"user": "ada on >secret +@all"}, True),
        ("*", {"user": "default off"}, False),
        ("*", {"user": "default on >secret +@all"}, False),
        ("*", {"user": "default reset on nopass +@all"}, True),
        ("*", {"tls-cert-file": "a.crt", "tls-auth-clients": "no"}, True),
    ],
)
def test_public_bind_without_authentication_causes_warning(
    tmp_path: Path, bind: str, settings: dict[str, str], warns: bool
) -> None:
    config = UpOptions(nodes=1, replicas=0, bind=bind, settings=UNPROTECTED | settings).new_config()
    notes = exposure_warnings(ClusterDirectory(tmp_path), config)
    assert len(notes) == warns
    assert all(note.endswith("--requirepass-file FILE`") for note in notes)
    assert all("config set protected-mode yes" in note for note in notes)


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ({}, ""),
        ({"user": "guest on nopass"}, ""),
        ({"requirepass": "secret", "user": "guest on nopass"}, "can log in as guest"),
        ({"tls-cert-file": "a.crt"}, ""),
        ({"tls-cert-file": "a.crt", **UNPROTECTED}, "every system user"),
        ({"tls-cert-file": "a.crt", "unixsocketperm": "777", **UNPROTECTED}, ""),
    ],
)
def test_only_access_that_protected_mode_allows_causes_warning(
    tmp_path: Path, settings: dict[str, str], warning: str
) -> None:
    config = UpOptions(nodes=1, replicas=0, bind="*", settings=settings).new_config()
    notes = exposure_warnings(ClusterDirectory(tmp_path), config)
    assert [warning in note for note in notes] == [True] * bool(warning)


def test_warning_suggests_acl_set_for_cluster_wide_default_user(tmp_path: Path) -> None:
    config = UpOptions(nodes=1, replicas=0, bind="*", settings=UNPROTECTED).new_config()
    common = {"user default": "on nopass ~* +@all"}
    [note] = exposure_warnings(ClusterDirectory(tmp_path), config.with_cluster_wide_change(common))
    assert "acl set default resetpass '>PASSWORD'" in note


@pytest.mark.parametrize(
    ("users", "warns"),
    [
        ("", False),
        ("ada off", False),
        ("default off", True),
        ("default off resetpass #" + 64 * "0", True),
        ("default off on", False),
    ],
)
def test_password_for_disabled_default_user_causes_warning(tmp_path: Path, users: str, warns: bool) -> None:
    file = tmp_path / "users.acl"
    file.write_text(f"user {users}\n" if users else "")
    for settings in ({"user": users}, {"aclfile": str(file)}):
        config = UpOptions(nodes=1, replicas=0, settings={"requirepass": "secret", **settings}).new_config()
        assert bool(password_warnings(config, {"requirepass": "secret"})) is warns


@pytest.mark.parametrize(("password", "warns"), [("same", False), ("other", True)])
def test_password_that_a_user_line_overrides_causes_warning(password: str, warns: bool) -> None:
    options = {"requirepass": password, "user": "default on >same"}
    config = UpOptions(nodes=1, replicas=0, settings=options).new_config()
    assert bool(password_warnings(config, options)) is warns


@pytest.mark.parametrize(
    ("settings", "warns"),
    [
        ({}, False),
        ({"protected-mode": "yes"}, False),
        ({"requirepass": "secret"}, True),
        ({"user": "default on >secret ~* +@all"}, True),
        ({"user": "ada on >secret ~* +@all"}, False),
    ],
)
def test_memcached_port_with_password_prints_authentication_note(
    settings: dict[str, str], warns: bool
) -> None:
    config = port_options("memcached:11211", settings=settings).new_config()
    assert bool(memcached_auth_notes(config)) is warns
    assert memcached_auth_notes(UpOptions(settings=settings).new_config()) == []


@pytest.mark.parametrize(
    ("text", "users"),
    [
        ("user ada on >secret +@all", ["default"]),
        ("user default off\nuser ada on nopass +@all", ["ada"]),
        ("user default on nopass\nuser ada off nopass", ["default"]),
        ("user default on nopass >secret\nuser ada on #" + 64 * "0", []),
    ],
)
def test_passwordless_users_are_found_in_acl_file(tmp_path: Path, text: str, users: list[str]) -> None:
    file = tmp_path / "users.acl"
    file.write_text(text)
    assert passwordless_users({"aclfile": str(file)}) == users


@pytest.mark.parametrize(
    ("args", "warns"),
    [(("*", "--protected-mode", "no"), True), (("*",), False), (("::1", "--protected-mode", "no"), False)],
)
def test_standalone_node_also_warns_about_public_bind(
    args: tuple[str, ...], warns: bool, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("pycluster.runtime.reporting.logs.setup", lambda *_, **__: None)
    monkeypatch.setattr("pycluster.cli.commands.node.run_standalone", lambda _spec: True)
    node.main(["--bind", *args], standalone_mode=False)
    assert ("without a password; set one with --requirepass-file FILE" in caplog.text) is warns


@pytest.mark.parametrize(
    ("address", "settings", "remedy"),
    [
        ("", {}, None),
        ("::1", {}, None),
        ("0.0.0.0", {}, "--requirepass-file FILE"),
        ("10.0.0.1", {"requirepass": "secret"}, None),
        ("10.0.0.1", {"protected-mode": "yes"}, None),
        ("10.0.0.1", {"requirepass": "secret", "user": "ada on nopass +info"}, "require a password for ada"),
    ],
)
def test_public_console_without_a_password_gets_a_warning(tmp_path, address, settings, remedy):
    config = UpOptions(nodes=1, replicas=0, settings=UNPROTECTED | settings).new_config()
    config = attrs.evolve(config, console_bind=address, console_port=8080)
    notes = exposure_warnings(ClusterDirectory(tmp_path), config)
    assert len(notes) == (remedy is not None)
    assert all(remedy in note and "up --console-port 8080" in note for note in notes)
