"""Every file that states the minimum Python version agrees with `.python-version`."""

import ast
import re
import runpy
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).parents[3]
MINIMUM = (CHECKOUT / ".python-version").read_text().strip()


@pytest.mark.parametrize(
    ("name", "pattern"),
    [
        ("pyproject.toml", r'requires-python = ">=(.*)"'),
        ("deploy/client/pyproject.toml", r'requires-python = ">=(.*)"'),
        ("deploy/compose/Dockerfile", r"library/python:([\d.]+)"),
        ("deploy/image/Containerfile", r"library/python:([\d.]+)"),
        ("docs/getting-started/install.md", r"Python ([\d.]+) or later"),
    ],
)
def test_file_states_the_minimum_python_version(name: str, pattern: str) -> None:
    assert set(re.findall(pattern, (CHECKOUT / name).read_text())) == {MINIMUM}


def test_setup_py_tells_an_older_python_how_to_install_the_right_one(monkeypatch: pytest.MonkeyPatch) -> None:
    ast.parse((CHECKOUT / "setup.py").read_text(), feature_version=(3, 7))
    major, minor = map(int, MINIMUM.split("."))
    monkeypatch.setattr("sys.version_info", (major, minor - 1, 9))
    with pytest.raises(
        SystemExit, match=f"Python {MINIMUM} or later is needed: .* `uv python install {MINIMUM}`"
    ):
        runpy.run_path(str(CHECKOUT / "setup.py"))
