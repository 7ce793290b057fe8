"""`start.json` replaces the two files of release 0.6.0."""

import json
from pathlib import Path
from typing import Any

import attrs

from pycluster.runtime.files import replace_file
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.swaps import Swap
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.start_file import load_last_start, store_last_start

USERS_FILE = {
    "declared": {"bob": "on"},
    "superseded": {"bob": ["off"]},
    "pending": {"bob": 3},
    "refused": ["cy"],
    "is_inferred": False,
}
FACTS_FILE = {"stated": {"a": "1"}, "seen": {"a": "2"}, "pending": {"b": [None, "3"], "lost": ["1", "2"]}}


def test_released_files_are_migrated(tmp_path: Path) -> None:
    directory, config = ClusterDirectory(tmp_path), UpOptions().new_config()
    files: dict[Path, Any] = {
        tmp_path / "user-history.json": USERS_FILE,
        tmp_path / "last-start.json": FACTS_FILE,
    }
    for path, fields in files.items():
        path.write_text(json.dumps(fields))
    record = attrs.evolve(load_last_start(directory, config), options=("hz",), own_seen={"hz": "5"})
    assert record.pending == {"user bob": Swap(3, "on"), "port -1 b": Swap(0, "3")}
    store_last_start(directory, record)
    assert load_last_start(directory, config) == record
    assert not any(path.exists() for path in files)

    revoked = {"bob": ["off", "on"]}
    replace_file(
        tmp_path / "user-history.json",
        json.dumps({**USERS_FILE, "superseded": revoked, "pending": {}}).encode(),
    )
    users = attrs.evolve(record.users, superseded=revoked)
    assert load_last_start(directory, config) == attrs.evolve(
        record.without_pending(["user bob"]), users=users
    )
