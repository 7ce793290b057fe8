"""Tells apart the functions of different scripts, notebooks and runs of a module."""

import sys
import types
from pathlib import PurePath
from typing import Final

from pycluster.client.patterns.cache.keys.arguments import qualified_name
from pycluster.client.patterns.cache.keys.code_digest import bytecode_digest
from pycluster.runtime import clock

_NOTEBOOK_ID: Final = clock.new_token()


def script_identity(function: types.FunctionType) -> tuple[str, str]:
    """Return what a function of ``__main__`` adds to the text and to the marks of its name.

    A script's directory is omitted, because it may differ between the hosts that run one program. Code from
    another source, such as a notebook's cell or a prompt, reads globals that no other program shares.
    """
    if not qualified_name(function).startswith("__main__."):
        return "", ""
    script, code = PurePath(function.__globals__.get("__file__") or "<"), function.__code__
    is_script = script.stem == PurePath(code.co_filename).stem and not script.name.startswith("<")
    # A function that is pickled by value keeps its attributes, but loses its code's file name.
    text = vars(function).setdefault("__notebook__", "" if is_script else f"[notebook={_NOTEBOOK_ID}]")
    return text, f"[{script.name}:{bytecode_digest(code)}]"


def module_run(function: types.FunctionType) -> tuple[object, ...]:
    """Return objects of which one is replaced when the function's module or script runs again."""
    variables = function.__globals__
    frame: types.FrameType | None = sys._getframe()
    while frame is not None and not (frame.f_globals is variables and frame.f_code.co_name == "<module>"):
        frame = frame.f_back
    return variables, variables.get("__spec__"), frame and frame.f_code
