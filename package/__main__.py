"""The entry point for ``python -m pycluster``."""

import os
import runpy
import shlex
import sys

# The program name used in messages that suggest a command to run.
os.environ.setdefault("PYCLUSTER_PROGRAM", shlex.join([sys.orig_argv[0], "-m", "pycluster"]))
runpy.run_module("pycluster.supervisor", run_name="__main__")
