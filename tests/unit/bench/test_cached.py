"""``scripts/bench cached``."""

from pathlib import Path

import attrs
import pytest
from click.testing import CliRunner

from pycluster.bench import pages, servers

pytest.importorskip("cashews")
pytest.importorskip("numpy")

from pycluster.bench.cached import command
from pycluster.bench.cached.cases import Floors, make_cases

pytestmark = pytest.mark.extended


def test_run_publishes_its_table_and_fails_if_a_floor_is_missed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (page := tmp_path / pages.PAGE).parent.mkdir()
    page.write_text((servers.REPOSITORY_ROOT / pages.PAGE).read_text())
    case = attrs.evolve(
        make_cases()[0], title="Example", rounds=1, calls_per_round=2, floors=Floors(0, 0, 0, 0)
    )
    monkeypatch.setattr(command, "make_cases", lambda: [case])
    monkeypatch.setattr(command, "PAGE_PATH", page)
    assert CliRunner().invoke(command.main, ["--publish"], catch_exceptions=False).exit_code == 1
    rows = [line for line in page.read_text().splitlines() if line.startswith("| Example, ")]
    assert [row.count("x |") for row in rows] == [1, 1, 2, 2]
