"""The fork server: a small process that preloads the bus and node modules and forks those processes on
request.

A fork takes a millisecond or two, whereas a new interpreter spends 200 ms on imports, and the imported pages
stay shared copy-on-write. The fork server must therefore stay single-threaded and small: it runs no event
loop and imports neither the command line nor the client.

It loads all code of its children at its start, because an upgrade may replace the files afterwards. The
exceptions are the metrics process and the bus's cryptographic libraries; see `_run_metrics` and `_run_bus`.

Its only peer is the supervisor, with which it exchanges frames over a socket pair. It exits when the
supervisor does, and leaves its children running for the next supervisor to adopt.
"""

import importlib
import json
import os
import signal
import socket
import sys
import traceback
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from pycluster.runtime.lifecycle.loaded_code import (
    load_optional_libraries,
    loaded_code_fingerprint,
    resolve_lazy_imports,
)
from pycluster.supervisor.processes.lean_imports import lean_imports
from pycluster.supervisor.processes.shared_pages import keep_pages_shared
lazy from pycluster.bus.process import run as run_bus
lazy from pycluster.bus.spec import BusSpec
lazy from pycluster.node._engine import start_memory_holder
lazy from pycluster.node.member.preparation import warm_startup_caches
lazy from pycluster.node.member.process import run_member
lazy from pycluster.node.proxy.process import run as run_proxy
lazy from pycluster.node.spec import NodeSpec
lazy from pycluster.runtime.frames import encode_frame
lazy from pycluster.runtime.lifecycle.process_title import set_process_title
lazy from pycluster.supervisor.processes.fork_server import ForkServer

PRELOADED_MODULES = (
    "pycluster.supervisor.processes.fork_server",
    "pycluster.bus.process",
    "pycluster.node.member.process",
    "pycluster.node.member.preparation",
    "pycluster.node.proxy.process",
    # Python imports this codec on demand to resolve another node's address.
    "encodings.idna",
)


def main() -> NoReturn:
    """Run the fork server. `argv[1]` is the descriptor of the inherited socket."""
    channel = socket.socket(fileno=int(sys.argv[1]))
    channel.set_inheritable(False)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        # Imported here, so that a failure such as an unbuilt engine can be reported to the supervisor.
        preload()
    except Exception as exc:
        traceback.print_exc()
        channel.sendall(encode_frame({"v": 1, "t": "Failed", "reason": f"{type(exc).__name__}: {exc}"}))
        os._exit(1)
    set_process_title("fork server", short_name="fork-server")
    run_metrics = partial(_run_metrics, loaded_code_fingerprint())
    keep_pages_shared()
    ForkServer(
        channel, {"bus": _run_bus, "node": _run_node, "metrics": run_metrics, "proxy": _run_proxy}
    ).serve()
    os._exit(0)


def preload() -> None:
    """Import and precompute everything that the children share."""
    with lean_imports():
        for module in PRELOADED_MODULES:
            importlib.import_module(module)
        resolve_lazy_imports()
    warm_startup_caches()


def _run_bus(spec: dict[str, Any], log_file: Path, _core: int | None) -> None:
    bus = BusSpec(**{**spec, "directory": Path(spec["directory"]), "log_file": log_file})
    try:
        load_optional_libraries(has_tls=bool(bus.certificate_names), has_peers=bool(bus.bus_port))
    except ImportError as exc:
        # An upgrade has removed the fork server's libraries. Leases and failovers do not need them.
        print(
            f"cannot admit hosts or renew the certificate until `restart --rolling`: {exc}", file=sys.stderr
        )
    run_bus(bus)


def _run_node(spec: dict[str, Any], log_file: Path, core: int | None) -> None:
    try:
        start_memory_holder()
    except OSError as exc:
        print(
            "cannot start the memory holder, so connections will close more slowly if this node is "
            f"killed: {exc}",
            file=sys.stderr,
        )
    paths = {field: Path(spec[field]) for field in ("directory", "bus_socket")}
    run_member(NodeSpec(**{**spec, **paths, "log_file": log_file, "cpu": core}))


def _run_metrics(fingerprint: int | None, spec: dict[str, Any], log_file: Path, _core: int | None) -> None:
    """Run the metrics process, whose modules are not preloaded because they would add 4 MB to each node.

    If an upgrade has replaced the files of the loaded modules, a new interpreter runs it instead.
    """
    # Monitoring must not take CPU time from the nodes.
    os.nice(10)
    del spec["plain_sockets"]
    spec_json = json.dumps({**spec, "log_file": str(log_file)})
    if fingerprint is None or loaded_code_fingerprint() != fingerprint:
        os.execv(sys.executable, [sys.executable, "-m", "pycluster.supervisor.metrics.process", spec_json])
    from pycluster.supervisor.metrics.process import main

    main(spec_json)


def _run_proxy(spec: dict[str, Any], log_file: Path, _core: int | None) -> None:
    run_proxy(Path(spec["directory"]), spec["log_format"], log_file, spec["plain_sockets"])


if __name__ == "__main__":
    main()
