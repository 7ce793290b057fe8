"""CONFIG REWRITE on a cluster node: which settings are persisted, and how later cluster-wide changes affect
them.
"""

from hashlib import sha256
from pathlib import Path

import pytest

from pycluster.node._engine import Engine
from pycluster.node.settings.baseline import SettingsBaseline
from pycluster.node.settings.override_file import drop_overrides, read_overrides, save, update_password
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError


def test_only_config_set_changes_count_as_overrides() -> None:
    engine = Engine(config={"maxmemory": "1mb", "hz": "20"})
    initial = engine.config_get("*")
    baseline = SettingsBaseline(initial, initial)
    baseline.record_startup_adjustments({**initial, "maxclients": "4000"})
    assert baseline.changed_settings({**engine.config_get("*"), "maxclients": "4000"}) == {}
    engine.config_set({"slave-priority": "7", "maxmemory": "2mb", "hz": "10", "requirepass": "a\0b\udcff"})
    changed = {"replica-priority": "7", "maxmemory": "2097152", "hz": "10", "requirepass": "a\0b\udcff"}
    assert baseline.changed_settings({**engine.config_get("*"), "maxclients": "4000"}) == changed
    engine.config_set({"maxmemory": "1mb", "slave-priority": "100", "requirepass": "", "maxclients": "9"})
    assert baseline.changed_settings(engine.config_get("*")) == {"hz": "10", "maxclients": "9"}


def test_settings_file_tracks_changes_by_name_or_alias(tmp_path: Path) -> None:
    path = tmp_path / KEPT_NAME
    assert read_overrides(tmp_path) == {}
    save(tmp_path, {})
    assert not path.exists()
    save(tmp_path, {"maxmemory": "100", "replica-priority": "7", "save": ""})
    assert path.stat().st_mode & 0o077 == 0
    path.write_text("# mine\n" + path.read_text())
    save(tmp_path, {"replica-priority": "8", "save": "60 1"})
    assert read_overrides(tmp_path) == {"replica-priority": "8", "save": "60 1"}
    assert drop_overrides(tmp_path, ["maxmemory", "slave-priority"]) == ["replica-priority"]
    assert read_overrides(tmp_path) == {"save": "60 1"}
    assert path.read_text().startswith("# mine\n")


def test_persisted_default_user_takes_a_new_password_and_keeps_its_rules(
    tmp_path: Path,
) -> None:
    assert not update_password(tmp_path, "new")
    users = "default on nopass ~a* +@read\nada off"
    save(tmp_path, {"user": users})
    for password, refused in (("new", "old"), ("newer", "new")):
        assert update_password(tmp_path, password)
        engine = Engine(config=read_overrides(tmp_path))
        default, _ada = sorted(engine.users_text().decode().splitlines(), reverse=True)
        assert default.startswith("user default on #")
        assert sha256(password.encode()).hexdigest() in default
        assert sha256(refused.encode()).hexdigest() not in default
        assert default.endswith("~a* resetchannels -@all +@read")
    assert update_password(tmp_path, "")
    assert "user default on nopass ~a*" in Engine(config=read_overrides(tmp_path)).users_text().decode()


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("nosuch 1", "Bad directive or wrong number of arguments"),
        ("hz abc", "argument couldn't be parsed into an integer"),
        ("maxmemory 1 2", "wrong number of arguments"),
    ],
)
def test_invalid_line_is_reported_in_redis_format(tmp_path: Path, line: str, reason: str) -> None:
    (tmp_path / KEPT_NAME).write_text(f"hz 10\n{line}\n")
    with pytest.raises(ConfigFileError) as caught:
        read_overrides(tmp_path)
    shown = f">>> '{line}'"
    assert str(caught.value).splitlines() == ["Reading the configuration file, at line 2", shown, reason]
