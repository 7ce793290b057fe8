"""How `--user` options are handled when one host of a multi-host cluster starts."""

from pathlib import Path

from pycluster.supervisor.provisioning.start_users import without_user_changes
from pycluster.supervisor.provisioning.up_options import UpOptions

LINES = "bob on >b +@all\ncy on >c +@all"
CONFIG = UpOptions(nodes=1, replicas=0, settings={"user": LINES}).new_config()
PATH = Path("here")


def test_unchanged_users_produce_no_notes() -> None:
    assert without_user_changes(PATH, CONFIG, {"user": LINES, "hz": "20"}) == ({"hz": "20"}, [])


def test_existing_users_are_neither_changed_nor_removed() -> None:
    settings, [changed, omitted] = without_user_changes(PATH, CONFIG, {"user": "bob on >other"})
    assert settings == {}
    assert "bob is unchanged" in changed
    assert "cy stays until you run `pycluster acl delete cy --dir here`" in omitted
    assert without_user_changes(PATH, CONFIG, {"user": ""})[0] == {}


def test_startup_adds_new_users_but_does_not_restore_deleted_ones() -> None:
    config = CONFIG.with_cluster_wide_change({"user bob": ""})
    settings, [note] = without_user_changes(PATH, config, {"user": f"{LINES}\neve on nopass"})
    assert note.startswith("added eve on this host only")
    lines = config.with_settings(settings).settings["user"].split("\n")
    assert [line.split(" ")[0] for line in lines] == ["cy", "eve"]
