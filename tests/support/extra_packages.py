"""Installs packages for a test's subprocesses only, because they would disturb the other tests."""

import hashlib
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support.type_checkers import CHECKOUT


def install_packages(*requirements: str) -> Path:
    """Return a directory for `PYTHONPATH` that has the packages. Skip the test if pip cannot get them."""
    digest = hashlib.sha256(repr((sys.version, requirements)).encode()).hexdigest()[:12]
    if not (target := CHECKOUT / "build" / f"packages-{digest}").exists():
        target.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.parent) as temporary:
            new = Path(temporary, "packages")
            options = ("--quiet", "--no-compile", "--only-binary=:all:", f"--target={new}")
            command = [sys.executable, "-m", "pip", "install", *options, *requirements]
            if (done := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:
                pytest.skip(f"pip could not install {', '.join(requirements)}: {done.stderr[-300:]}")
            if not target.exists():  # another test may have been faster
                new.rename(target)
    return target
