"""A saved final position reveals whether its directory is a copy."""

import shutil
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.incarnations import FinalPosition
from pycluster.shared_state.final_positions import load_final_position, save_final_position

NODE_ID = "a" * 40
POSITION = FinalPosition(
    incarnation=Incarnation(node_id=NODE_ID, run_id="b" * 40), offset=7, up_to_date_offset=7
)


def test_copied_directory_is_detected_but_a_renamed_one_is_not(tmp_path: Path) -> None:
    (original := tmp_path / "original").mkdir()
    save_final_position(original, POSITION)
    copy = shutil.copytree(original, tmp_path / "copy")
    assert load_final_position(copy, NODE_ID) == attrs.evolve(POSITION, is_copied=True)
    assert load_final_position(original.rename(tmp_path / "renamed"), NODE_ID) == POSITION


def test_copy_over_the_existing_directory_is_detected(tmp_path: Path) -> None:
    (original := tmp_path / "original").mkdir()
    save_final_position(original, POSITION)
    copy = shutil.copytree(original, tmp_path / "copy")
    save_final_position(original, attrs.evolve(POSITION, offset=9))
    shutil.copytree(copy, original, dirs_exist_ok=True)
    assert load_final_position(original, NODE_ID) == attrs.evolve(POSITION, is_copied=True)
