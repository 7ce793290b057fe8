"""The rollback of settings and users that a transaction has changed before their commit failed."""

from collections.abc import Iterator

import pytest

from pycluster.node._engine import Engine
from pycluster.node.settings.entries import EarlyChange, NodeEntries


@pytest.fixture
def entries() -> Iterator[NodeEntries]:
    engine = Engine()
    yield NodeEntries(engine, {"user ada": "on nopass ~* resetchannels +get"})
    engine.close()


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_overlapping_changes_roll_back_in_any_order(entries: NodeEntries, order: tuple[int, int]) -> None:
    changes = [EarlyChange("hz", "10", "20"), EarlyChange("hz", "20", "30")]
    entries.apply({"hz": "30"})
    assert [entries.roll_back([changes[index]]) for index in order] == [[], []]
    assert entries.current("hz") == "10"


def test_deleted_user_is_restored_or_reported(entries: NodeEntries) -> None:
    changes = [EarlyChange(name, entries.previous(name), "") for name in ("user ada", "user local")]
    assert entries.roll_back(changes) == ["user local"]
    assert "+get" in entries.current("user ada")
