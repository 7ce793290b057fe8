"""Imitates an in-place upgrade under a running process of an earlier release.

Run it with that release's interpreter: `late_imports.py PROCESS CHECKOUT`. It loads the modules that the
process has at its start, points their packages at the new checkout, and performs the imports that the process
defers. The new modules then have to work with the old ones that are already in memory.
"""

import ast
import importlib
import importlib.util
import sys
from collections.abc import Iterator
from pathlib import Path

LOADED_AT_START = {
    "supervisor": ("cli.commands.up", "supervisor.supervision.run"),
    "bus": ("supervisor.nursery", "bus.process", "node.member.process"),
}
LOADED_AT_START_36CF50A3 = {
    "supervisor": ("supervisor.commands.up", "supervisor.tree.run"),
    "bus": ("supervisor.nursery", "supervisor.processes.forking", "bus.process", "node.member.process"),
}
IMPORTED_LATE_36CF50A3: dict[str, dict[str, tuple[str, ...]]] = {
    "supervisor": {
        "bus.peers.handshake": ("PeerError", "PeerIdentity"),
        "bus.peers.stream": ("call", "call_as_guest", "reason_of"),
        "bus.peers.tls": ("ONLY_TLS", "HostTls"),
        "cluster.messages.versions": ("Versions", "VersionsQuestion"),
        "node._engine": ("Engine", "EngineError", "check_rdb", "read_setting"),
        "node.acl_file": ("load_acl_file",),
        "node.kept_settings": ("drop_kept", "follow_password", "follow_users", "read_kept"),
        "node.opening": ("member_settings",),
        "node.setting_facts": ("facts_by_name",),
        "runtime.certificates": ("CertificateError", "TlsFiles"),
        "runtime.own_certificate": ("OwnCertificate", "is_certifiable", "passing_certificate"),
    },
    "bus": {"bus.certificate_care": ("keep_new",)},
}


def deferred_imports() -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the modules and names that the functions of the loaded modules import."""
    for name, module in sys.modules.items():
        if not (name.startswith("pycluster.") and (file := module.__file__ or "").endswith(".py")):
            continue
        nodes = ast.walk(ast.parse(Path(file).read_text()))
        functions = [node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        for node in (node for function in functions for node in ast.walk(function)):
            if isinstance(node, ast.ImportFrom) and (source := node.module or "").startswith("pycluster."):
                yield source.removeprefix("pycluster."), tuple(alias.name for alias in node.names)


def main(process: str, checkout: Path) -> None:
    is_36cf50a3 = importlib.util.find_spec("pycluster.supervisor.tree") is not None
    for name in (LOADED_AT_START_36CF50A3 if is_36cf50a3 else LOADED_AT_START)[process]:
        importlib.import_module(f"pycluster.{name}")
    deferred = list(IMPORTED_LATE_36CF50A3[process].items() if is_36cf50a3 else deferred_imports())
    for package in ("bus", "cluster", "node", "runtime", "supervisor"):
        importlib.import_module(f"pycluster.{package}")
    for name, module in sys.modules.items():
        if name.startswith("pycluster.") and hasattr(module, "__path__"):
            module.__path__ = [str(checkout.joinpath(*name.split(".")[1:]))]
    for name, attributes in deferred:
        module = __import__(f"pycluster.{name}", fromlist=attributes)
        for attribute in attributes:
            getattr(module, attribute)
        print(module.__file__)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
