"""The scripts' check of the virtual environment before they run pycluster."""

import re
import subprocess
import sys
from pathlib import Path

VENV_SCRIPT = Path(__file__).parents[3] / "scripts" / "lib" / "venv.sh"


def test_imports_probed_by_venv_script_exist() -> None:
    # Otherwise `status` and `down` would build the engine first whenever a source file has changed.
    [imports] = re.findall(r'"\$python" -c "(.*)" 2>/dev/null', VENV_SCRIPT.read_text())
    subprocess.run([sys.executable, "-c", imports], check=True)
