"""Wheel metadata, and argument errors in the packaging scripts."""

import runpy
import subprocess
from collections.abc import Callable
from importlib.machinery import EXTENSION_SUFFIXES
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


@pytest.mark.parametrize("built", ["_engine.abi3-x86_64-linux-gnu.so", "_engine.so"])
def test_extension_module_loses_the_platform_of_the_build_machine(tmp_path: Path, built: str) -> None:
    (folder := tmp_path / "pycluster" / "node").mkdir(parents=True)
    (folder / built).touch()
    runpy.run_path(str(CHECKOUT / "scripts/lib/wheel_parts.py"))["rename_extension_modules"](tmp_path)
    assert [each.name for each in folder.iterdir()] == ["_engine.abi3.so"]
    assert ".abi3.so" in EXTENSION_SUFFIXES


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


def test_old_rust_is_reported_before_anything_is_created(
    run: Callable[..., subprocess.CompletedProcess[str]],
    builder: Callable[..., None],
    program: Callable[..., Path],
    checkout: Path,
) -> None:
    builder("")
    program("rustc", "echo rustc 1.95.0")
    before = set(checkout.iterdir())
    result = run("build-wheels", "client", "x86_64")
    assert result.returncode == 2
    assert result.stderr == "pycluster: Rust 1.100 or later is needed, and this is 1.95: run rustup update\n"
    assert set(checkout.iterdir()) == before
