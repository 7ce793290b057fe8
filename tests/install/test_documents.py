"""Links in the documents lead somewhere, in the repository and outside it."""

import re
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]
DOCUMENTS = [CHECKOUT / "README.md", CHECKOUT / "CHANGELOG.md", *sorted((CHECKOUT / "docs").rglob("*.md"))]


def _relative_links(document: Path) -> list[str]:
    links = re.findall(r"\]\(([^)\s]+)\)", document.read_text())
    return [link for link in links if not re.match(r"https?://|#", link)]


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: path.name)
def test_links_between_documents_lead_to_files(document: Path) -> None:
    links = _relative_links(document)
    assert links or document.name not in ("README.md", "CHANGELOG.md")
    assert [link for link in links if not (document.parent / link.partition("#")[0]).exists()] == []


def test_the_packages_description_has_no_links_into_a_repository() -> None:
    assert _relative_links(CHECKOUT / "package" / "README.md") == []
