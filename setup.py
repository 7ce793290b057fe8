"""Package layout: every top-level folder with an ``__init__.py`` is a subpackage of ``pycluster``.

``pycluster`` itself is `package/`, not the repository root. Otherwise, Python started in the checkout's
parent directory would import the checkout instead of the installed package, and not find the engine.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from setuptools import find_packages, setup
from setuptools_rust import Binding, RustExtension

NAMES = find_packages(exclude=("package", "package.*"))
COMPILING = {"bdist_wheel", "build", "build_ext", "build_rust", "develop", "editable_wheel", "install"}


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
if COMPILING & set(sys.argv) and (lack := missing()):
    sys.exit(
        f"pycluster: there is no wheel for this platform ({platform.machine()}), and building from "
        f"source requires {lack}"
    )

MODULES = {
    "pycluster.node._engine": "crates/engine",
    "pycluster.client.protocol.accelerator._native": "crates/accelerator",
}
# The scripts of a checkout set this variable, and build the load generator when it is first used.
if not os.environ.get("PYCLUSTER_SKIP_LOADGEN"):
    MODULES["pycluster.bench._loadgen"] = "crates/loadgen"

setup(
    rust_extensions=[
        *(
            RustExtension(
                module, f"{crate}/Cargo.toml", features=["python"], debug=False, py_limited_api=True
            )
            for module, crate in MODULES.items()
        ),
        # The relay is a standalone executable, because a Python process would use many times as much memory.
        RustExtension(
            {"pycluster-relay": "pycluster.node.pycluster-relay"},
            "crates/relay/Cargo.toml",
            binding=Binding.Exec,
            debug=False,
        ),
    ],
    packages=["pycluster", *(f"pycluster.{name}" for name in NAMES)],
    package_dir={"pycluster": "package", **{f"pycluster.{name}": name for name in NAMES if "." not in name}},
)
