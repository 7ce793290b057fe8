"""Installations from a source distribution, a wheel or a git URL are complete and can run a cluster."""

import os
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest
import redis

from pycluster.supervisor.changes.checks.ports import find_free_port_range

CHECKOUT = Path(__file__).resolve().parents[2]
# A command takes minutes if cargo has anything left to compile.
COMMAND_TIMEOUT_S = 600
pytestmark = [pytest.mark.extended, pytest.mark.timeout(2 * COMMAND_TIMEOUT_S)]
# Cargo does not recompile sources that are older than the build output. A source distribution keeps its
# mtimes, and this hook backdates the files of a clone, so that nothing is compiled twice.
AGE_CLONED_FILES = "#!/bin/sh\nfind . -path ./.git -prune -o -type f -exec touch -d 2000-01-01 {} +\n"


def _environment() -> dict[str, str]:
    """Return the environment of the checkout's own build, so that cargo reuses its target folder."""
    variables = {**os.environ, "CARGO_TARGET_DIR": str(CHECKOUT / "target"), "PYO3_PYTHON": sys.executable}
    stamp = CHECKOUT / ".venv" / "pycluster.stamp"
    if "\nquick build\n" in stamp.read_text():
        variables["SETUPTOOLS_RUST_CARGO_PROFILE"] = "quick"
    return variables


def _run(*args: str | Path, cwd: Path, **variables: str) -> str:
    """Run a command and return its output. Fail the test with that output if the command fails."""
    result = subprocess.run(
        [str(word) for word in args],
        cwd=cwd,
        env={**_environment(), **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    if "connection broken by" in result.stdout and result.returncode:
        pytest.skip("the package index cannot be reached")
    assert result.returncode == 0, result.stdout
    return result.stdout


def _latest_python() -> tuple[str, str]:
    """Return the interpreter and version of the newest Python on PATH or in pyenv."""
    folders = [Path(folder) for folder in os.get_exec_path()]
    folders += (Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv")) / "versions").glob("*/bin")
    for minor in range(20, sys.version_info.minor, -1):
        for folder in folders:
            python = folder / f"python3.{minor}"
            # The file may be a pyenv shim, which fails if that version is not selected.
            if python.exists() and not subprocess.call([python, "-c", ""], stderr=subprocess.DEVNULL):
                return str(python), f"3.{minor}"
    return sys.executable, f"3.{sys.version_info.minor}"


def _smoke_test_cluster(*program: str | Path, cwd: Path, **variables: str) -> None:
    """Start and stop a cluster twice, and check that a value survives the restart and that `bench` runs."""
    port = find_free_port_range(1)
    options = ("--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--appendonly", "yes")
    with redis.Redis(port=port, decode_responses=True) as client:
        for run in range(2):
            try:
                _run(*program, "up", *options, cwd=cwd, **variables)
                assert client.get("key") == (None if run == 0 else "value")
                assert client.set("key", "value")
                if run == 1:
                    load = ("--ops", "10", "--keys", "10", "--warm-up", "0")
                    _run(*program, "bench", f"127.0.0.1:{port}", *load, cwd=cwd, **variables)
            finally:
                _run(*program, "down", cwd=cwd, **variables)


def _ignored_names(folder: str, names: list[str]) -> set[str]:
    """Return the names in a checkout folder that are build artifacts or not part of the distribution."""
    ignored = shutil.ignore_patterns(".*", "__pycache__", "target", "*.so", "*.egg-info")(folder, names)
    return ignored | {"build"} if Path(folder) == CHECKOUT else ignored


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The output folder for the distributions."""
    return tmp_path_factory.mktemp("distributions")


@pytest.fixture(scope="module")
def source(folder: Path) -> Path:
    """A source distribution of the checkout."""
    # Build from a copy: setuptools writes metadata next to the sources, where other tests read the installed
    # version.
    copy = folder / "checkout"
    shutil.copytree(CHECKOUT, copy, ignore=_ignored_names)
    script = f"from setuptools.build_meta import build_sdist; build_sdist({str(folder)!r})"
    _run(sys.executable, "-c", script, cwd=copy)
    (path,) = folder.glob("*.tar.gz")
    return path


@pytest.fixture(scope="module")
def wheel(folder: Path, source: Path) -> Path:
    """A wheel built from the source distribution."""
    args = ("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, source)
    _run(sys.executable, "-m", "pip", *args, cwd=folder)
    (path,) = folder.glob("*.whl")
    return path


@pytest.fixture(scope="module")
def repository(folder: Path, source: Path) -> str:
    """The URL of a git repository with the same files."""
    (folder / "repository").mkdir()
    _run("tar", "--extract", "--no-same-owner", "--file", source, cwd=folder / "repository")
    (root,) = (folder / "repository").iterdir()
    identity = ("-c", "user.name=test", "-c", "user.email=test@localhost")
    _run("git", "init", "--quiet", cwd=root)
    _run("git", "add", "--force", ".", cwd=root)
    _run("git", *identity, "commit", "--quiet", "--message", "all", cwd=root)
    return f"git+file://{root}"


def test_wheel_contains_only_the_packages(wheel: Path) -> None:
    names = zipfile.ZipFile(wheel).namelist()
    suffix = f".abi3-{sysconfig.get_config_var('SOABI_PLATFORM')}.so"
    others = {
        f"pycluster/bench/_loadgen{suffix}",
        f"pycluster/client/protocol/accelerator/_native{suffix}",
        f"pycluster/node/_engine{suffix}",
        "pycluster/node/pycluster-relay",
        "pycluster/supervisor/metrics/console/page.html",
    }
    assert {"pycluster/__main__.py", "pycluster/py.typed", *others} < set(names)
    assert "pycluster/bench/compare.py" not in names
    suffixes = {Path(name).suffix for name in names if "dist-info" not in name and name not in others}
    assert suffixes == {".py", ".pyi", ".typed"}


def test_wheel_carries_the_licence_notices(wheel: Path) -> None:
    archive = zipfile.ZipFile(wheel)
    (name,) = (name for name in archive.namelist() if name.endswith("/licenses/THIRD-PARTY-NOTICES.txt"))
    assert archive.read(name) == (CHECKOUT / "THIRD-PARTY-NOTICES.txt").read_bytes()


def test_a_wheel_runs_a_cluster_with_the_latest_python(wheel: Path, tmp_path: Path) -> None:
    assert "-cp315-abi3-linux_" in wheel.name
    python, version = _latest_python()
    options = (
        "--target",
        tmp_path / "lib",
        "--python-version",
        version,
        "--only-binary",
        ":all:",
        "--no-compile",
    )
    _run(sys.executable, "-m", "pip", "install", *options, wheel, cwd=tmp_path)
    installed = tmp_path / "lib"
    _smoke_test_cluster(python, "-m", "pycluster", cwd=tmp_path, PYTHONPATH=str(installed))
    for script in ("pycluster", "pycluster-server"):
        _run(python, installed / "bin" / script, "--version", cwd=tmp_path, PYTHONPATH=str(installed))


def test_install_from_a_git_url_provides_the_cli(repository: str, tmp_path: Path) -> None:
    hooks = tmp_path / "template" / "hooks"
    hooks.mkdir(parents=True)
    (hooks / "post-checkout").write_text(AGE_CLONED_FILES)
    (hooks / "post-checkout").chmod(0o755)

    # Create a new environment that can import the test environment's dependencies.
    _run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "env", cwd=tmp_path)
    (packages,) = (tmp_path / "env" / "lib").glob("*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    pip = (sys.executable, "-m", "pip", "--python", tmp_path / "env" / "bin" / "python")
    options = ("--no-build-isolation", "--no-deps", "--ignore-installed", "--no-compile")
    _run(*pip, "install", *options, repository, cwd=tmp_path, GIT_TEMPLATE_DIR=str(hooks.parent))
    _smoke_test_cluster(tmp_path / "env" / "bin" / "pycluster", cwd=tmp_path)
    _run(tmp_path / "env" / "bin" / "pycluster-server", "--version", cwd=tmp_path)
