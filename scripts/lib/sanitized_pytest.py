"""Runs pytest with the sanitizer's build of the accelerator in place of the installed module.

Usage: sanitized_pytest.py LIBRARY [PYTEST ARGUMENTS]. `scripts/tools/sanitize` preloads the runtime.
"""

import os
import sys
from importlib.util import module_from_spec, spec_from_file_location
from typing import Final

import pytest

MODULE: Final = "pycluster.client.protocol.accelerator._native"


def main() -> int:
    library, *arguments = sys.argv[1:]
    # The servers that the tests start are not instrumented, and the tests must not skip the accelerator.
    for name in ("LD_PRELOAD", "PYTHONMALLOC", "PYCLUSTER_PURE_PYTHON"):
        os.environ.pop(name, None)
    spec = spec_from_file_location(MODULE, library)
    if spec is None or spec.loader is None:
        sys.exit(f"{library} is not an extension module")
    sys.modules[MODULE] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[MODULE])
    # Capturing file descriptors would discard the report when the sanitizer stops the process.
    return pytest.main(["--capture=sys", *arguments])


if __name__ == "__main__":
    sys.exit(main())
