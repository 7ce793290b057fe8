"""The wheel omits the comparative benchmarks, and no packaged module needs them. Nothing is compiled."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended

CHECKOUT = Path(__file__).resolve().parents[2]


def test_only_the_referenced_bench_modules_are_packaged(tmp_path: Path) -> None:
    build = [sys.executable, "setup.py", "--quiet", "build_py", "--build-lib", str(tmp_path)]
    subprocess.run(build, cwd=CHECKOUT, check=True)
    # A text search also finds lazy imports, and the modules that run with `python -m`.
    text = "\n".join(path.read_text() for path in tmp_path.rglob("*.py"))
    referenced = set(re.findall(r"pycluster\.bench\.(\w+)", text))
    for names in re.findall(r"from pycluster\.bench import (\([^)]*|.*)", text):
        referenced.update(re.findall(r"\w+", names))
    packaged = {path.stem for path in (tmp_path / "pycluster/bench").iterdir() if path.name != "py.typed"}
    assert packaged - {"__init__"} == referenced == {"_loadgen", "affinity", "load", "load_report"}
