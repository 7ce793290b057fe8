"""The command that installs an optional dependency."""

import shlex
import sys
from importlib.util import find_spec

PSYCOPG_REQUIREMENT = "psycopg[binary]>=3.2"


def install_command(requirement: str) -> str:
    """Return a shell command that installs `requirement` for the running interpreter.

    The `pip` on the user's PATH usually belongs to another environment, and `uv` installs no pip.
    """
    if find_spec("pip") is None:
        return shlex.join(["uv", "pip", "install", "--python", sys.executable, requirement])
    return shlex.join([sys.executable, "-m", "pip", "install", requirement])
