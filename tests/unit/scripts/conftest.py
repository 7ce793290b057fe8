"""Fixtures for running the scripts in an unbuilt checkout with a minimal PATH."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from support.waiting import WAIT_TIMEOUT_S

CHECKOUT = Path(__file__).resolve().parents[3]
# Programs that the scripts themselves call.
BASIC_TOOLS = (
    "bash",
    "dirname",
    "readlink",
    "find",
    "flock",
    "head",
    "tail",
    "grep",
    "sed",
    "stat",
    "tee",
    "mkdir",
    "rm",
    "true",
    "cat",
    "env",
    "ln",
    "mktemp",
    "nproc",
    "timeout",
)

Run = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A minimal checkout with only the files that the scripts read."""
    root = tmp_path / "checkout"
    shutil.copytree(CHECKOUT / "scripts", root / "scripts")
    for name in (".python-version", "pyproject.toml", "setup.py", "Cargo.toml", "Cargo.lock"):
        shutil.copy(CHECKOUT / name, root)
    (root / "crates").mkdir()
    return root


@pytest.fixture
def tools(tmp_path: Path) -> Path:
    """The only directory on PATH, containing links to `BASIC_TOOLS`."""
    folder = tmp_path / "bin"
    folder.mkdir()
    for name in BASIC_TOOLS:
        program = shutil.which(name)
        assert program is not None
        (folder / name).symlink_to(program)
    # At the lowest priority, a script could get no CPU time on a busy machine.
    (folder / "renice").write_text("#!/bin/sh\n")
    (folder / "renice").chmod(0o755)
    return folder


@pytest.fixture
def run(checkout: Path, tools: Path) -> Run:
    """A function that runs a script in the checkout: `run("pycluster", "status", VARIABLE="value")`."""

    def run_script(script: str, *args: str, **variables: str) -> subprocess.CompletedProcess[str]:
        # The scripts also search for Cargo in the home directory, where rustup installs it.
        environment = {"PATH": str(tools), "HOME": str(tools.parent), **variables}
        return subprocess.run(
            [str(checkout / "scripts" / script), *args],
            env=environment,
            cwd=tools.parent,
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
            check=False,
        )

    return run_script


@pytest.fixture
def program(tools: Path) -> Callable[..., Path]:
    """A function that creates a shell script on PATH or at an absolute path:
    `program("rustc", "echo rustc 1.100.0")`.
    """

    def write(name: str | Path, text: str) -> Path:
        path = tools / name
        path.parent.mkdir(parents=True, exist_ok=True)
        # Writing through a link would overwrite the system's program.
        path.unlink(missing_ok=True)
        path.write_text(f"#!{shutil.which('bash')}\n{text}\n")
        path.chmod(0o755)
        return path

    return write


@pytest.fixture
def builder(checkout: Path, program: Callable[..., Path]) -> Callable[..., None]:
    """A function that installs fake build tools, whose build prints `output` and exits with `status`.

    Each build adds a line to the file `installs`. Otherwise, Python and cargo print their arguments.
    """

    def prepare(output: str, status: int = 0) -> None:
        (checkout / "pip-output").write_text(output)
        program("cc", "exit 0")
        program("cargo", 'echo "cargo $*"')
        program("rustc", "echo rustc 1.100.0")
        record = f"echo \"${{*: -1}} skip=$PYCLUSTER_SKIP_LOADGEN\" >>'{checkout}/installs'"
        build = f"{record}; cat '{checkout}/pip-output'; exit {status}"
        script = f'case "$*" in *--editable* | *build_rust* | *--requirement*) {build};; esac; echo "ran $*"'
        environment = program(checkout / "python", script)
        # The fake `python3` only needs to create an environment and to print its own path.
        make = f'mkdir -p "$3/bin"; for f in python ruff mypy; do ln -s "{environment}" "$3/bin/$f"; done'
        program("python3", f'case "$2" in venv) {make};; *sys.executable*) echo "$0";; esac')

    return prepare
