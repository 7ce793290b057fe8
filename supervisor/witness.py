"""The program of a running witness, which `pycluster witness` execs after preparing the directory.

A witness must fit a very small machine. The exec frees the command line's modules, and a witness without TLS
loads neither OpenSSL nor the cryptographic libraries.
"""

import importlib.util
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

from pycluster.runtime.lifecycle.loaded_code import load_optional_libraries
from pycluster.runtime.lifecycle.pid_1 import handle_early_sigterm
from pycluster.supervisor.processes.lean_imports import lean_imports
lazy from pycluster.bus.process import run
lazy from pycluster.bus.spec import BusSpec
lazy from pycluster.runtime.lifecycle.process_title import set_process_title
lazy from pycluster.shared_state.lease_location import expire_page
lazy from pycluster.supervisor.runner.rolling_restart.reexec import ReexecCommand


def main() -> None:
    """Run the bus. The arguments are two inherited descriptors: a `BusSpec` as JSON, and the pid record."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    if os.getpid() == 1:
        handle_early_sigterm()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    spec_descriptor, lock_descriptor = map(int, sys.argv[1:])
    os.set_inheritable(lock_descriptor, False)
    with os.fdopen(spec_descriptor, encoding="utf-8") as file:
        fields = json.load(file)
    if not fields["tls"] and importlib.util.find_spec("_sha2"):
        # `hashlib` then uses the interpreter's own SHA-256, which some distributions omit.
        sys.modules["_hashlib"] = None  # type: ignore[assignment]
    try:
        _serve(fields, lock_descriptor)
    except OSError as exc:
        sys.exit(f"pycluster: {exc}")


def preload() -> None:
    """Resolve this module's lazy imports, because an upgrade may replace the files afterwards."""
    with lean_imports():
        _ = run, BusSpec, set_process_title, expire_page, ReexecCommand


def _serve(fields: dict[str, Any], lock_descriptor: int) -> None:
    preload()
    spec = BusSpec(**{**fields, "directory": Path(fields["directory"])})
    load_optional_libraries(has_tls=bool(spec.certificate_names))
    set_process_title(f"witness in {spec.directory}", short_name="witness")
    if (successor := run(spec)) is not None:
        ReexecCommand(words=successor.words, search_path=successor.search_path).execute()
    # A stopped host leaves an empty record. The lock is released at the exit.
    os.ftruncate(lock_descriptor, 0)
    expire_page(spec.directory)


if __name__ == "__main__":
    main()
