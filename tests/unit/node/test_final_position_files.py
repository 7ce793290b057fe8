"""The files in which nodes record their final replication positions."""

from pathlib import Path

from pycluster.shared_state.final_positions import FINAL_POSITIONS_DIRECTORY_NAME, delete_final_positions


def test_only_the_files_of_the_removed_node_are_deleted(tmp_path: Path) -> None:
    removed, kept = "a" * 40, "b" * 40
    delete_final_positions(tmp_path, removed)
    (folder := tmp_path / FINAL_POSITIONS_DIRECTORY_NAME).mkdir()
    for name in (f"{removed}.json", f"{removed}.stopped.json", f"{kept}.json"):
        (folder / name).touch()
    delete_final_positions(tmp_path, removed)
    assert [each.stem for each in folder.iterdir()] == [kept]
