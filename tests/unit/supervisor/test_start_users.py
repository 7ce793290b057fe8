"""How `--user` options are handled when one host of a multi-host cluster starts."""

from pathlib import Path

from pycluster.supervisor.directory.cluster_config import ClusterWideValue
from pycluster.supervisor.provisioning.start_users import without_user_changes
from pycluster.supervisor.provisioning.up_options import UpOptions

LINES = "bob on >b +@all\ncy on >c +@all"
CONFIG = UpOptions(nodes=1, replicas=0, settings={"user": LINES}).new_config()
PATH = Path("here")


def test_the_same_words_as_always_are_no_news() -> None:
    assert without_user_changes(PATH, CONFIG, {"user": LINES, "hz": "20"}) == ({"hz": "20"}, [])


def test_no_user_is_changed_or_removed() -> None:
    settings, [changed, left_out] = without_user_changes(PATH, CONFIG, {"user": "bob on >other"})
    assert settings == {}
    assert "bob stays as it is" in changed
    assert "cy stays until `pycluster acl delete cy --dir here`" in left_out
    assert without_user_changes(PATH, CONFIG, {"user": ""})[0] == {}


def test_a_new_user_is_added_here_and_a_deleted_one_is_not() -> None:
    config = CONFIG.with_cluster_wide_values({"user bob": ClusterWideValue(value="", version=3)})
    settings, [note] = without_user_changes(PATH, config, {"user": f"{LINES}\neve on nopass"})
    assert note.startswith("only this host gets eve")
    lines = config.with_settings(settings).settings["user"].split("\n")
    assert [line.split(" ")[0] for line in lines] == ["cy", "eve"]
