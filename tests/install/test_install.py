"""What pip installs from a source distribution, a wheel or a git URL: whole, and able to run a cluster."""

import os
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from pathlib import Path

import pytest
import redis

from pycluster.supervisor.provisioning.ports import free_port_range

CHECKOUT = Path(__file__).resolve().parents[2]
# On a machine where cargo has something left to compile, that takes minutes.
COMMAND_TIMEOUT_S = 600
pytestmark = pytest.mark.timeout(2 * COMMAND_TIMEOUT_S)
# Cargo takes a file for the one it has compiled if it is older than the result. The files of a source
# distribution keep their times, those of a clone get old ones from this hook: nothing is compiled twice here.
AGE_CLONED_FILES = "#!/bin/sh\nfind . -path ./.git -prune -o -type f -exec touch -d 2000-01-01 {} +\n"


def _environment() -> dict[str, str]:
    """That of the checkout's own build, for the same result from the same cargo folder."""
    variables = {**os.environ, "CARGO_TARGET_DIR": str(CHECKOUT / "target"), "PYO3_PYTHON": sys.executable}
    stamp = CHECKOUT / ".venv" / "pycluster.stamp"
    if "\nquick build\n" in stamp.read_text():
        variables["SETUPTOOLS_RUST_CARGO_PROFILE"] = "quick"
    return variables


def _run(*words: str | Path, cwd: Path, **variables: str) -> str:
    """What a command prints; fails the test with it if the command fails."""
    done = subprocess.run(
        [str(word) for word in words],
        cwd=cwd,
        env={**_environment(), **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    if "connection broken by" in done.stdout and done.returncode:
        pytest.skip("the package index cannot be reached")
    assert done.returncode == 0, done.stdout
    return done.stdout


def _latest_python() -> tuple[str, str]:
    """The highest version of Python on this machine, or that pyenv keeps: interpreter, version."""
    folders = [Path(folder) for folder in os.get_exec_path()]
    folders += (Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv")) / "versions").glob("*/bin")
    for minor in range(20, sys.version_info.minor, -1):
        for folder in folders:
            python = folder / f"python3.{minor}"
            # A file of that name may be pyenv's, which then says that no such version is chosen.
            if python.exists() and not subprocess.call([python, "-c", ""], stderr=subprocess.DEVNULL):
                return str(python), f"3.{minor}"
    return sys.executable, f"3.{sys.version_info.minor}"


def _use_cluster(*program: str | Path, cwd: Path, **variables: str) -> None:
    """The main job: a cluster comes up, keeps a value over a stop, and goes down."""
    port = free_port_range(1)
    options = ("--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--appendonly", "yes")
    with redis.Redis(port=port, decode_responses=True) as client:
        for run in range(2):
            try:
                _run(*program, "up", *options, cwd=cwd, **variables)
                assert client.get("key") == (None if run == 0 else "value")
                assert client.set("key", "value")
            finally:
                _run(*program, "down", cwd=cwd, **variables)


def _made_from_sources(folder: str, names: list[str]) -> set[str]:
    """What of a folder of the checkout is no source, or not a part of the distribution."""
    made = shutil.ignore_patterns(".*", "__pycache__", "target", "*.so", "*.egg-info")(folder, names)
    return made | {"build"} if Path(folder) == CHECKOUT else made


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Where the distributions are."""
    return tmp_path_factory.mktemp("distributions")


@pytest.fixture(scope="module")
def source(folder: Path) -> Path:
    """A source distribution of the checkout."""
    # Setuptools writes beside the sources, where other tests find the version that is installed.
    copy = folder / "checkout"
    shutil.copytree(CHECKOUT, copy, ignore=_made_from_sources)
    script = f"from setuptools.build_meta import build_sdist; build_sdist({str(folder)!r})"
    _run(sys.executable, "-c", script, cwd=copy)
    (path,) = folder.glob("*.tar.gz")
    return path


@pytest.fixture(scope="module")
def wheel(folder: Path, source: Path) -> Path:
    """A wheel made from the source distribution."""
    words = ("wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, source)
    _run(sys.executable, "-m", "pip", *words, cwd=folder)
    (path,) = folder.glob("*.whl")
    return path


@pytest.fixture(scope="module")
def repository(folder: Path, source: Path) -> str:
    """The URL of a git repository with the same files."""
    with tarfile.open(source) as archive:
        archive.extractall(folder / "repository", filter="data")
    (root,) = (folder / "repository").iterdir()
    identity = ("-c", "user.name=test", "-c", "user.email=test@localhost")
    _run("git", "init", "--quiet", cwd=root)
    _run("git", "add", "--force", ".", cwd=root)
    _run("git", *identity, "commit", "--quiet", "--message", "all", cwd=root)
    return f"git+file://{root}"


def test_a_wheel_has_the_packages_and_nothing_else(wheel: Path) -> None:
    names = zipfile.ZipFile(wheel).namelist()
    others = {
        "pycluster/node/_engine.abi3.so",
        "pycluster/node/pycluster-relay",
        "pycluster/supervisor/console/page.html",
    }
    assert {"pycluster/__main__.py", "pycluster/py.typed", *others} < set(names)
    suffixes = {Path(name).suffix for name in names if "dist-info" not in name and name not in others}
    assert suffixes == {".py", ".pyi", ".typed", ".so"}


def test_a_wheel_runs_a_cluster_with_the_latest_python(wheel: Path, tmp_path: Path) -> None:
    assert "-cp311-abi3-linux_" in wheel.name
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
    _use_cluster(python, "-m", "pycluster", cwd=tmp_path, PYTHONPATH=str(tmp_path / "lib"))


def test_a_git_url_installs_the_commands(repository: str, tmp_path: Path) -> None:
    hooks = tmp_path / "template" / "hooks"
    hooks.mkdir(parents=True)
    (hooks / "post-checkout").write_text(AGE_CLONED_FILES)
    (hooks / "post-checkout").chmod(0o755)

    # A new environment which sees the dependencies of ours.
    _run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "env", cwd=tmp_path)
    (packages,) = (tmp_path / "env" / "lib").glob("*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    pip = (sys.executable, "-m", "pip", "--python", tmp_path / "env" / "bin" / "python")
    options = ("--no-build-isolation", "--no-deps", "--ignore-installed", "--no-compile")
    _run(*pip, "install", *options, repository, cwd=tmp_path, GIT_TEMPLATE_DIR=str(hooks.parent))
    _use_cluster(tmp_path / "env" / "bin" / "pycluster", cwd=tmp_path)
    _run(tmp_path / "env" / "bin" / "pycluster-server", "--version", cwd=tmp_path)
