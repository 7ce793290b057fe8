"""Declares the Rust extensions, and finds the packages in the folders that `pyproject.toml` maps."""

import sys

# Older Pythons must parse this file and get here, because pip runs it before it checks `requires-python`.
if sys.version_info < (3, 15):  # noqa: UP036
    sys.exit(
        "pycluster: Python 3.15 or later is needed: install it, for example with `uv python install 3.15` "
        "(https://docs.astral.sh/uv)"
    )

import os
import platform
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py
from setuptools_rust import Binding, RustExtension

FOLDERS = tomllib.loads(Path("pyproject.toml").read_text())["tool"]["setuptools"]["package-dir"]
COMPILING = {"bdist_wheel", "build", "build_ext", "build_rust", "develop", "editable_wheel", "install"}
# The modules of `pycluster bench`. The rest of bench/ is the comparative benchmarks, which need a checkout.
BENCH_FILES = {Path("bench", f"{name}.py") for name in ("__init__", "affinity", "load", "load_report")}


class BuildWithoutBenchmarks(build_py):
    """Omits the comparative benchmarks. An editable installation maps whole folders, so it still has them."""

    def find_package_modules(self, package: str, package_dir: str) -> list[tuple[str, str, str]]:
        return [
            (package, module, file)
            for _, module, file in super().find_package_modules(package, package_dir)
            if Path(file) in BENCH_FILES or not Path(file).is_relative_to("bench")
        ]


def missing() -> str:
    """Return the missing build tool and how to install it, or "" if the engine can be compiled."""
    needed = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["rust-version"]
    rustc = shutil.which("rustc") if shutil.which("cargo") else None
    if rustc is None:
        return f"Rust {needed} or later, which was not found on PATH: install it from https://rustup.rs"
    said = subprocess.run([rustc, "--version"], capture_output=True, text=True, check=False)
    found = re.match(r"rustc (\d+)\.(\d+)", said.stdout)
    if found is None:
        return f"Rust {needed} or later, but {rustc} failed to run: see https://rustup.rs"
    if tuple(map(int, found.groups())) < tuple(map(int, needed.split("."))):
        return (
            f"Rust {needed} or later, but {rustc} is version {'.'.join(found.groups())}: see "
            "https://rustup.rs"
        )
    if shutil.which(os.environ.get("CC", "cc").split()[0]) is None:
        return "a C compiler: install one (Debian: apt install gcc libc6-dev)"
    return ""


# Fail before copying or compiling anything, so that this message is the only output that pip shows.
if COMPILING & set(sys.argv) and missing():
    sys.exit(
        f"pycluster: there is no wheel for this platform ({platform.machine()}), and building from "
        f"source requires {missing()}"
    )

MODULES = {
    "pycluster.node._engine": "crates/engine",
    "pycluster.client.protocol.accelerator._native": "crates/accelerator",
}
# The scripts of a checkout set this variable, and build the load generator when it is first used.
if not os.environ.get("PYCLUSTER_SKIP_LOADGEN"):
    MODULES["pycluster.bench._loadgen"] = "crates/loadgen"

setup(
    cmdclass={"build_py": BuildWithoutBenchmarks},
    rust_extensions=[
        *(
            RustExtension(
                module,
                f"{crate}/Cargo.toml",
                features=["python"],
                debug=False,
                py_limited_api=True,
                cargo_manifest_args=["--locked"],
            )
            for module, crate in MODULES.items()
        ),
        # The relay is a standalone executable, because a Python process would use many times as much memory.
        RustExtension(
            {"pycluster-relay": "pycluster.node.pycluster-relay"},
            "crates/relay/Cargo.toml",
            binding=Binding.Exec,
            debug=False,
            cargo_manifest_args=["--locked"],
        ),
    ],
    packages=[
        *FOLDERS,
        *(f"{top}.{name}" for top, folder in FOLDERS.items() for name in find_packages(folder)),
    ],
)
