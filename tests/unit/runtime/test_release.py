"""Detection of the installed pycluster version."""

import importlib.metadata
import runpy
import sys
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle import release


def _install(folder: Path, file: str, name: str, version: str) -> None:
    (folder / file).parent.mkdir(parents=True)
    (folder / file).write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")


def _detect_version() -> str:
    return str(runpy.run_path(release.__file__)["VERSION"])


def test_version_matches_package_metadata() -> None:
    assert importlib.metadata.version("pycluster") == release.VERSION


def test_version_comes_from_the_first_server_distribution_on_the_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _install(tmp_path / "a", "pycluster_client-7.0.dist-info/METADATA", "pycluster-client", "7.0")
    _install(tmp_path / "b", "pycluster-8.0.dist-info/METADATA", "pycluster", "8.0")
    monkeypatch.setattr(sys, "path", [*(str(tmp_path / name) for name in ("missing", "a", "b")), *sys.path])
    assert _detect_version() == "8.0"


def test_version_is_found_in_egg_info(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _install(tmp_path, "pycluster.egg-info/PKG-INFO", "pycluster", "9.0")
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    assert _detect_version() == "9.0"
