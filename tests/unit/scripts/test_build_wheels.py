"""Wheel metadata, and argument errors in the packaging scripts."""

import runpy
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[3]


def test_sbom_lists_libraries_compiled_into_wheel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(CHECKOUT)
    script = runpy.run_path("scripts/lib/wheel_parts.py")
    listed = script["bill_of_materials"]("x86_64-unknown-linux-gnu")["components"]
    licences = {each["name"]: each["licenses"][0]["expression"] for each in listed}
    assert licences["rustls"] == "Apache-2.0 OR ISC OR MIT"
    assert licences["lua-src"] == "MIT"
    assert not {"cc", "syn", "pyo3-macros", "pycluster-engine"} & licences.keys()


def test_pgo_is_rejected_for_wheels_that_cannot_run_here() -> None:
    for argument in ("--musl", "client"):
        command = [str(CHECKOUT / "scripts/build-wheels"), "--pgo", argument]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert result.returncode == 2
        assert "--pgo applies only to the glibc wheel" in result.stderr


def test_unknown_argument_is_rejected_before_build(
    run: Callable[..., subprocess.CompletedProcess[str]],
) -> None:
    for script, argument in (
        ("build-wheels", "x86-64"),
        ("build-image", "--debian"),
        ("tools/try-install", "dist"),
    ):
        result = run(script, argument)
        assert result.returncode == 2
        assert result.stderr == f"pycluster: unknown argument {argument}; see scripts/{script} --help\n"
