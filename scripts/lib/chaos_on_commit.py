"""Runs this checkout's `pycluster chaos` with the server and the client of another commit.

Start it with that commit's interpreter. Only `chaos/` and its command are loaded from this checkout.
"""

import importlib
import importlib.util
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def replace_module(name: str, file: Path) -> None:
    """Import `name` from `file` instead of from the installed package."""
    spec = importlib.util.spec_from_file_location(name, file)
    assert spec is not None
    assert spec.loader is not None
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])


if __name__ == "__main__":
    replace_module("pycluster.chaos", ROOT / "chaos/__init__.py")
    replace_module("pycluster.cli.commands.chaos", ROOT / "cli/commands/chaos.py")
    importlib.import_module("pycluster.cli.main").main(["chaos", *sys.argv[1:]])
