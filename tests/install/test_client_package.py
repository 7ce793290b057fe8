"""The client-only package: its contents, and its coexistence with the full package."""

import base64
import hashlib
import json
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import venv
import zipfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended

ABI3_SUFFIX = f".abi3-{sysconfig.get_config_var('SOABI_PLATFORM')}.so"
CHECKOUT = Path(__file__).resolve().parents[2]
CLIENT = CHECKOUT / "deploy" / "client"
PIP_TIMEOUT_S = 220
FULL_PACKAGE_FILES = ("pycluster/__init__.py", "pycluster/client/__init__.py")
"""A stand-in for the full package, which takes minutes to compile."""
DEPENDENCIES = ("anyio", "attr", "attrs", "hiredis", "idna", "typing_extensions.py")
"""The client's direct and transitive dependencies."""


def _run(*args: str | Path, cwd: Path) -> str:
    result = subprocess.run(
        [str(word) for word in args],
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PIP_TIMEOUT_S,
        check=False,
    )
    if "connection broken by" in result.stdout and result.returncode:
        pytest.skip("the package index cannot be reached")
    assert result.returncode == 0, result.stdout
    return result.stdout


def _links_and_bytecode(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if name == "__pycache__" or Path(folder, name).is_symlink()]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> zipfile.ZipFile:
    """A wheel from a checkout without symbolic links, like a clone on Windows."""
    folder = tmp_path_factory.mktemp("wheels")
    for name in ("client", "runtime", "deploy/client"):
        shutil.copytree(CHECKOUT / name, folder / name, ignore=_links_and_bytecode)
    _run(sys.executable, "-m", "pip", "wheel", "--no-deps", folder / "deploy/client", cwd=folder)
    (path,) = folder.glob("pycluster_client-*-py3-none-any.whl")
    return zipfile.ZipFile(path)


@pytest.fixture
def packages(tmp_path: Path) -> Path:
    """A folder that contains only the client's dependencies."""
    folder = tmp_path / "packages"
    folder.mkdir()
    for name in DEPENDENCIES:
        (folder / name).symlink_to(Path(sysconfig.get_path("purelib")) / name)
    return folder


def _import_client(packages: Path) -> str:
    """Import the client in a fresh interpreter, and return its path followed by all loaded modules."""
    program = (
        f"import sys; sys.path.append({str(packages)!r}); import pycluster.client; "
        "print(pycluster.client.__file__, *sys.modules)"
    )
    return _run(sys.executable, "-I", "-S", "-c", program, cwd=packages)


def test_client_and_full_package_metadata_agree() -> None:
    full, client = (
        tomllib.loads((folder / "pyproject.toml").read_text())["project"] for folder in (CHECKOUT, CLIENT)
    )
    for name in ("version", "requires-python", "license"):
        assert client[name] == full[name]
    assert set(client["dependencies"]) < set(full["dependencies"])
    assert client["optional-dependencies"]["cache"] == full["optional-dependencies"]["cache"]
    assert (CLIENT / "LICENSE").read_text() == (CHECKOUT / "LICENSE").read_text()


def test_client_wheel_contains_only_the_client_and_its_support_files(wheel: zipfile.ZipFile) -> None:
    prefix = "pycluster_client/pycluster/client/"
    names = {name for name in wheel.namelist() if "dist-info" not in name}
    sources = (path for path in (CHECKOUT / "client").rglob("*") if path.suffix in (".py", ".pyi"))
    assert {f"{prefix}{path.relative_to(CHECKOUT / 'client')}" for path in sources} < names
    assert {Path(name).suffix for name in names if name.startswith(prefix)} == {".py", ".pyi", ".typed"}
    others = {name for name in names if not name.startswith(prefix)}
    assert {Path(name).name for name in others} == {
        "pycluster.py",
        "pycluster_client.pth",
        "__init__.py",
        "backoff.py",
        "clock.py",
        "info.py",
        "member_login.py",
        "py.typed",
        "text.py",
    }


def test_client_imports_with_only_declared_dependencies_and_without_trio(
    wheel: zipfile.ZipFile, packages: Path
) -> None:
    wheel.extractall(packages)
    path, *modules = _import_client(packages).split()
    assert path == f"{packages}/pycluster_client/pycluster/client/__init__.py"
    assert "trio" not in modules


def test_each_package_works_after_the_other_is_uninstalled(wheel: zipfile.ZipFile, packages: Path) -> None:
    """The packages must share no files: pip overwrites them on install and deletes them on uninstall."""
    assert not [name for name in wheel.namelist() if name.startswith("pycluster/")]
    wheel.extractall(packages)
    (packages / "pycluster" / "client").mkdir(parents=True)
    for name in FULL_PACKAGE_FILES:
        (packages / name).touch()
    assert _import_client(packages).startswith(f"{packages}/pycluster/client/")
    for name in FULL_PACKAGE_FILES:
        (packages / name).unlink()
    assert _import_client(packages).startswith(f"{packages}/pycluster_client/")


def test_pip_selects_the_native_wheel_and_falls_back_to_the_pure_wheel(
    wheel: zipfile.ZipFile, packages: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYCLUSTER_PURE_PYTHON", raising=False)
    pure = Path(shutil.copy(str(wheel.filename), tmp_path))
    version, tag = pure.name.split("-")[1], f"cp315-abi3-{sysconfig.get_platform().replace('-', '_')}"
    accelerator, notices = "client/protocol/accelerator/_native.abi3.so", "THIRD-PARTY-NOTICES.txt"
    full, info = tmp_path / f"pycluster-{version}-{tag}.whl", f"pycluster-{version}.dist-info"
    with zipfile.ZipFile(full, "w") as archive:
        archive.write(CHECKOUT / accelerator.replace(".abi3.so", ABI3_SUFFIX), f"pycluster/{accelerator}")
        archive.write(CHECKOUT / notices, f"{info}/licenses/{notices}")
        archive.writestr(f"{info}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: {tag}\n")
    _run(sys.executable, "scripts/lib/client_wheel.py", pure, full, "x86_64-unknown-linux-gnu", cwd=CHECKOUT)

    info = f"pycluster_client-{version}.dist-info"
    with zipfile.ZipFile(tmp_path / f"pycluster_client-{version}-{tag}.whl") as native:
        record = [line.split(",") for line in native.read(f"{info}/RECORD").decode().splitlines()]
        assert [name for name, *_ in record] == native.namelist()
        for name, digest, _ in record[:-1]:
            assert base64.urlsafe_b64decode(f"{digest[7:]}=") == hashlib.sha256(native.read(name)).digest()
        assert f"License-File: {notices}" in native.read(f"{info}/METADATA").decode()
        components = json.loads(native.read(f"{info}/sboms/rust.cdx.json"))["components"]
        assert {each["name"] for each in components} & {"pyo3", "rustls"} == {"pyo3"}

    pip = (sys.executable, "-m", "pip")
    source = ("--no-index", "--no-deps", "--find-links", tmp_path, "pycluster-client")
    _run(*pip, "install", "--no-compile", "--target", packages, *source, cwd=tmp_path)
    program = "from pycluster.client.protocol import accelerator; print(accelerator.IS_NATIVE)"
    assert _run(sys.executable, "-E", "-S", "-c", program, cwd=packages) == "True\n"
    _run(*pip, "download", "--platform", "win_amd64", "--dest", "windows", *source, cwd=tmp_path)
    assert (tmp_path / "windows" / pure.name).exists()


def test_client_works_with_the_lowest_declared_dependency_versions(
    wheel: zipfile.ZipFile, pycluster_server_url: str, tmp_path: Path
) -> None:
    project = tomllib.loads((CLIENT / "pyproject.toml").read_text())["project"]
    declared = [*project["dependencies"], *project["optional-dependencies"]["cache"]]
    assert all(">=" in requirement for requirement in declared)
    lowest = [requirement.replace(">=", "==", 1) for requirement in declared]
    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv" / "bin" / "python"
    install = ("install", "--only-binary", ":all:", "--no-compile", "--disable-pip-version-check")
    _run(
        sys.executable, "-m", "pip", "--python", python, *install, str(wheel.filename), *lowest, cwd=tmp_path
    )
    _run(python, "-I", Path(__file__).with_name("client_smoke.py"), pycluster_server_url, cwd=tmp_path)
