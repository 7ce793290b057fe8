"""Imitates an in-place upgrade under a running process of release 36cf50a3.

Run it with that release's interpreter: `late_imports.py PROCESS CHECKOUT`. It loads the modules that the
process has at its start, points their packages at the new checkout, and performs the imports that the process
defers. The new modules then have to work with the old ones that are already in memory.
"""

import importlib
import sys
from pathlib import Path

LOADED_AT_START = {
    "supervisor": ("supervisor.commands.up", "supervisor.tree.run"),
    "bus": ("supervisor.nursery", "supervisor.processes.forking", "bus.process", "node.member.process"),
}
IMPORTED_LATE: dict[str, dict[str, tuple[str, ...]]] = {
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


def main(process: str, checkout: Path) -> None:
    for name in LOADED_AT_START[process]:
        importlib.import_module(f"pycluster.{name}")
    for package in ("bus", "cluster", "files", "node", "runtime", "supervisor"):
        importlib.import_module(f"pycluster.{package}")
    for name, module in sys.modules.items():
        if name.startswith("pycluster.") and hasattr(module, "__path__"):
            module.__path__ = [str(checkout.joinpath(*name.split(".")[1:]))]
    for name, attributes in IMPORTED_LATE[process].items():
        module = importlib.import_module(f"pycluster.{name}")
        for attribute in attributes:
            getattr(module, attribute)
        print(module.__file__)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
