"""Prints the requirements of an extra, without the project itself, which pip would compile.

Usage: python scripts/lib/requirements.py EXTRA
"""

import re
import sys
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path


def main() -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    print(*project["dependencies"], *_expand(project["optional-dependencies"], sys.argv[1]), sep="\n")


def _expand(extras: Mapping[str, Sequence[str]], name: str) -> Iterator[str]:
    for requirement in extras[name]:
        if included := re.fullmatch(r"pycluster\[(.*)]", requirement):
            for other in included[1].split(","):
                yield from _expand(extras, other.strip())
        else:
            yield requirement


if __name__ == "__main__":
    main()
