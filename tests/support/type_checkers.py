"""Runs type checkers on the examples in the documentation."""

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]
CHECKERS = ("mypy", "pyright")


def check_types(checker: str, examples: Sequence[str], folder: Path) -> None:
    """Fail if the checker reports an error in an example. Skip if the checker is not installed."""
    pytest.importorskip(checker)
    files = [folder / f"example_{number}.py" for number in range(len(examples))]
    for file, example in zip(files, examples, strict=True):
        file.write_text(example)
    if checker == "mypy":
        options = ["--strict", "--config-file", str(CHECKOUT / "pyproject.toml"), *map(str, files)]
    else:
        settings = folder / "pyrightconfig.json"
        settings.write_text(json.dumps({"include": ["."]}))
        options = ["--project", str(settings), "--pythonpath", sys.executable]
    command = [sys.executable, "-m", checker, *options]
    checked = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout
