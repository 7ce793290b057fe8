"""Editors and type checkers resolve `pycluster` with only the checkout's environment."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from support.type_checkers import CHECKERS, CHECKOUT

SCRIPT = """\
from typing import assert_type
from pycluster.client import Cluster
assert_type(Cluster().llen("list"), int)
"""


def _run_python(*args: str, cwd: Path) -> str:
    result = subprocess.run([sys.executable, *args], cwd=cwd, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_every_top_level_package_is_mapped_and_linked() -> None:
    tools = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["tool"]
    folders = {path.parent.name for path in CHECKOUT.glob("*/__init__.py")}
    assert set(tools["setuptools"]["package-dir"].values()) == set(tools["pyright"]["include"]) == folders
    for name in folders - {"package"}:
        assert Path(sys.prefix, "src/pycluster", name).resolve() == CHECKOUT / name


def test_modules_are_imported_from_the_tracked_files(tmp_path: Path) -> None:
    (tmp_path / "pycluster").symlink_to(CHECKOUT)  # as in the parent directory of a clone
    program = "import importlib.util, sys; print(importlib.util.find_spec(sys.argv[1]).origin)"
    for module, file in {"runtime.clock": "runtime/clock.py", "server": "package/server.py"}.items():
        assert _run_python("-c", program, f"pycluster.{module}", cwd=tmp_path) == f"{CHECKOUT / file}\n"


@pytest.mark.extended("test_script_outside_the_checkout_gets_types")
def test_pyright_resolves_imports_in_the_checkout() -> None:
    _run_python("-m", "pyright", "client/cluster.py", "node/server.py", "tests/conftest.py", cwd=CHECKOUT)


@pytest.mark.extended
@pytest.mark.parametrize("checker", CHECKERS)
def test_script_outside_the_checkout_gets_types(checker: str, tmp_path: Path) -> None:
    (tmp_path / "script.py").write_text(SCRIPT)
    options = ("--pythonpath", sys.executable) if checker == "pyright" else ()
    _run_python("-m", checker, *options, "script.py", cwd=tmp_path)
