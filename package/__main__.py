"""The entry point for ``python -m pycluster``."""

import os
import runpy
import sys
from pathlib import Path

# The program name used in messages that suggest a command to run.
os.environ.setdefault("PYCLUSTER_PROGRAM", f"{Path(sys.executable).name} -m pycluster")
runpy.run_module("pycluster.supervisor", run_name="__main__")
