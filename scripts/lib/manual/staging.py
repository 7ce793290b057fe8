"""Converts ``docs/``, which is written for GitHub, into the input of the site generator.

The generator cannot follow a link out of ``docs/``. Each file that such a link names therefore becomes a
page under ``repository/``, and the link is redirected to that page.
"""

import os
import re
from collections.abc import Callable
from pathlib import Path, PurePosixPath
from typing import Final

from manual import ManualError

MERMAID_SCRIPT: Final = PurePosixPath("assets/mermaid.min.js")
_FENCED_BLOCK: Final = re.compile(r"(^ *```.*?^ *```$)", re.MULTILINE | re.DOTALL)
_CODE_SPAN: Final = r"(?P<ticks>`+)(?:(?!\n\n).)+?(?P=ticks)"
_CODE_SPAN_OR_LINK: Final = re.compile(rf"{_CODE_SPAN}|\]\((?P<path>[^)\s#:]+)(?=[#)])", re.DOTALL)


def collect(checkout: Path, *, mermaid: Path | None = None) -> dict[PurePosixPath, bytes]:
    """Return the site's input files by path. Raises `ManualError` if a link's target is not a file.

    Args:
        checkout: The repository root.
        mermaid: A copy of Mermaid for the pages with diagrams. Without it, browsers load Mermaid from a CDN.
    """
    docs = checkout / "docs"
    sources = sorted(path for path in docs.rglob("*") if path.is_file() and path.name != "zensical.toml")
    files = {MERMAID_SCRIPT: mermaid.read_bytes()} if mermaid else {}

    def site_path(source: Path) -> PurePosixPath:
        if source.is_relative_to(docs):
            return PurePosixPath(source.relative_to(docs))
        name = source.relative_to(checkout).as_posix().removesuffix(".md")
        return PurePosixPath("repository", f"{name}.md")

    def redirect(source: Path, link: str) -> str:
        target = Path(os.path.normpath(source.parent / link))
        if not target.is_file() or not target.is_relative_to(checkout):
            raise ManualError(f"{source.relative_to(checkout)} links to {link}, which is not a file")
        if target not in sources:
            sources.append(target)
        return os.path.relpath(site_path(target), site_path(source).parent)

    # `redirect` extends the list during the loop.
    for source in sources:
        path = site_path(source)
        if source.suffix == ".md":
            text = _convert(source, redirect)
            if mermaid and "```mermaid" in text:
                text += f'\n<script src="{os.path.relpath(MERMAID_SCRIPT, path.parent)}"></script>\n'
            files[path] = text.encode()
        elif source.is_relative_to(docs):
            files[path] = source.read_bytes()
        else:
            title, language = source.relative_to(checkout), source.suffix.lstrip(".")
            files[path] = f"# {title}\n\n````{language}\n{source.read_text('utf-8')}\n````\n".encode()
    return files


def write(files: dict[PurePosixPath, bytes], folder: Path) -> None:
    """Make ``folder`` hold exactly ``files``. Unchanged files are not touched, so they cause no rebuild."""
    for path in list(folder.rglob("*")):
        if path.is_file() and PurePosixPath(path.relative_to(folder)) not in files:
            path.unlink()
    for name, content in files.items():
        path = folder / name
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def _convert(source: Path, redirect: Callable[[Path, str], str]) -> str:
    def replace(found: re.Match[str]) -> str:
        # In a table, GitHub needs a pipe in a code span to be escaped. The site would show the backslash.
        return f"]({redirect(source, found['path'])}" if found["path"] else found[0].replace(r"\|", "|")

    parts = _FENCED_BLOCK.split(source.read_text("utf-8"))
    parts[::2] = [_CODE_SPAN_OR_LINK.sub(replace, prose) for prose in parts[::2]]
    return "".join(parts)
