"""The stated minimum Rust version and the licence notices match the locked dependencies."""

import importlib
import re
import tomllib
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[3]
MINIMUM = tomllib.loads((CHECKOUT / "Cargo.toml").read_text())["workspace"]["package"]["rust-version"]


@pytest.fixture(scope="module")
def notices():
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(CHECKOUT / "scripts" / "lib")
        return importlib.import_module("notices")


@pytest.fixture(scope="module")
def packages(notices):
    return notices.locked_packages()


def parse_version(text: str) -> tuple[int, ...]:
    return tuple(map(int, f"{text}.0.0".split(".")[:3]))


def test_minimum_rust_version_satisfies_every_locked_crate(packages):
    needed = {
        f"{one['name']} {one['version']}": one["rust_version"] for one in packages if one["rust_version"]
    }
    assert len(needed) > 50
    assert {name: rust for name, rust in needed.items() if parse_version(rust) > parse_version(MINIMUM)} == {}


def test_documents_state_the_minimum_rust_version():
    pages = [CHECKOUT / "README.md", CHECKOUT / "package" / "README.md", *(CHECKOUT / "docs").rglob("*.md")]
    claim = re.compile(
        r"Rust(?:\]\(\S+\)| version is)?\s+(1\.\d+)(?=\s+or\s+later|\s+\(\[rustup|, the oldest)"
    )
    stated = {str(page.relative_to(CHECKOUT)): set(claim.findall(page.read_text())) for page in pages}
    assert stated["README.md"] == stated["docs/getting-started/install.md"] == {MINIMUM}
    assert {page: versions for page, versions in stated.items() if versions - {MINIMUM}} == {}


def test_licence_notices_match_the_locked_crates(notices, packages):
    text = notices.NOTICES.read_text(encoding="utf-8")
    is_current = text == notices.render(packages)
    assert is_current, "run scripts/generate notices"
    for expected in ("Lua.org, PUC-Rio", "LICENSE-BoringSSL", "\npyo3 ", "\nhdrhistogram "):
        assert expected in text


def test_licence_notices_are_part_of_the_package_metadata(notices):
    project = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]
    assert notices.NOTICES.name in project["license-files"]
