"""Pages that are written for GitHub keep their links on the documentation site."""

import importlib
from pathlib import Path
from types import ModuleType

import pytest

TOP = Path(__file__).resolve().parents[3]


@pytest.fixture
def staging(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(TOP / "scripts/lib")
    return importlib.import_module("manual.staging")


def collect(staging: ModuleType, checkout: Path, files: dict[str, str]) -> dict[str, str]:
    for name, text in files.items():
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(text)
    return {str(path): content.decode() for path, content in staging.collect(checkout).items()}


def test_linked_files_outside_the_docs_become_pages(staging: ModuleType, tmp_path: Path) -> None:
    files = {
        "docs/guides/a.md": "[log](../../CHANGELOG.md#next) [`rules`](../../deploy/alerts.yml)",
        "CHANGELOG.md": "[guide](docs/guides/a.md) [web](https://example.org/a.md) [here](#next)",
        "deploy/alerts.yml": "groups: []",
    }
    assert collect(staging, tmp_path, files) == {
        "guides/a.md": "[log](../repository/CHANGELOG.md#next) [`rules`](../repository/deploy/alerts.yml.md)",
        "repository/CHANGELOG.md": "[guide](../guides/a.md) [web](https://example.org/a.md) [here](#next)",
        "repository/deploy/alerts.yml.md": "# deploy/alerts.yml\n\n````yml\ngroups: []\n````\n",
    }


def test_code_that_looks_like_a_link_is_unchanged(staging: ModuleType, tmp_path: Path) -> None:
    files = {"docs/a.md": "`calls[0](key)`\n\n```python\ncalls[0](key)\n```\n"}
    assert collect(staging, tmp_path, files) == {"a.md": files["docs/a.md"]}


def test_link_to_a_missing_file_names_the_page(staging: ModuleType, tmp_path: Path) -> None:
    with pytest.raises(staging.ManualError, match=r"docs/a\.md links to \.\./gone\.md"):
        collect(staging, tmp_path, {"docs/a.md": "[gone](../gone.md)"})
