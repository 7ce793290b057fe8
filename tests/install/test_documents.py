"""Links in the documentation point to existing files and headings, and the index links every page."""

import re
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]
README = CHECKOUT / "README.md"
INDEX = CHECKOUT / "docs" / "index.md"
PAGES = sorted((CHECKOUT / "docs").rglob("*.md"))
DOCUMENTS = [
    README,
    CHECKOUT / "examples/shop/README.md",
    CHECKOUT / "CHANGELOG.md",
    CHECKOUT / "CONTRIBUTING.md",
    CHECKOUT / "SECURITY.md",
    *sorted((CHECKOUT / "bench").glob("*.md")),
    *PAGES,
]
INTERNALS = [CHECKOUT / "docs" / "architecture.md", *sorted((CHECKOUT / "docs" / "internals").glob("*.md"))]
UNTRACKED_FOLDERS = ("build/", "dist/", "target/", ".venv/")


def _prose(document: Path) -> str:
    return re.sub(r"^```.*?^```", "", document.read_text(), flags=re.MULTILINE | re.DOTALL)


def _relative_links(document: Path) -> list[str]:
    links = re.findall(r"\]\(([^)\s]+)\)", _prose(document))
    return [link for link in links if not re.match(r"https?://", link)]


def _target(document: Path, link: str) -> Path:
    path = link.partition("#")[0]
    return (document.parent / path).resolve() if path else document


def _anchors(document: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings."""
    headings = re.findall(r"^#+ (.*)", _prose(document), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(CHECKOUT)))
def test_links_point_to_existing_files_and_headings(document: Path) -> None:
    links = _relative_links(document)
    assert links or document.name not in ("README.md", "CHANGELOG.md", "SECURITY.md")
    assert [link for link in links if not _target(document, link).exists()] == []
    anchored = [link for link in links if "#" in link]
    assert [
        link for link in anchored if link.partition("#")[2] not in _anchors(_target(document, link))
    ] == []


@pytest.mark.parametrize("page", INTERNALS, ids=lambda path: path.name)
def test_repository_paths_in_the_internals_exist(page: Path) -> None:
    """A path is a word in backticks that is relative and has a slash, or that names a source file."""
    words = [word for span in re.findall(r"`([^`]+)`", _prose(page)) for word in span.split()]
    paths = [word for word in words if re.fullmatch(r"[\w.-]+(/[\w./*-]*|\.py|\.rs)", word)]
    assert paths
    tracked = [path for path in paths if not path.startswith(UNTRACKED_FOLDERS)]
    assert [path for path in tracked if not any(CHECKOUT.glob(path.rstrip("/")))] == []


def test_readme_links_the_index_and_the_index_links_every_page() -> None:
    """GitHub has no navigation, so links must lead to every page."""
    assert INDEX in {_target(README, link) for link in _relative_links(README)}
    linked = {_target(INDEX, link) for link in _relative_links(INDEX)}
    assert set(PAGES) - linked == {INDEX}


def test_package_description_has_no_relative_links() -> None:
    assert _relative_links(CHECKOUT / "package" / "README.md") == []
