"""Protects a long-running process against an upgrade that replaces pycluster and its libraries on disk.

A lazy import that is resolved after the upgrade would load code of another release, or fail. The standard
library is not replaced, so its imports stay lazy.
"""

import sys
from pathlib import Path
from types import LazyImportType

SERVER_PACKAGES = tuple(
    f"pycluster.{name}." for name in ("bus", "cluster", "node", "runtime", "shared_state", "supervisor")
)
"""The code that runs while a process serves. The command line has finished its work by then."""
TLS_MODULES = (
    "pycluster.runtime.certificate_authority",
    "pycluster.runtime.certificate_chains",
    "pycluster.runtime.own_certificate",
    "pycluster.supervisor.directory.own_certificate",
)
PEER_MODULES = ("pycluster.bus.peers.handshake", "pycluster.bus.peers.password_exchange")


def resolve_lazy_imports() -> None:
    """Resolve the lazy imports of the loaded server modules, and of the modules that this loads in turn.

    The libraries of `TLS_MODULES` and `PEER_MODULES` are left to `load_optional_libraries`.
    """
    seen: set[str] = set()
    while names := {name for name in [*sys.modules] if name.startswith(SERVER_PACKAGES)} - seen:
        seen |= names
        for name in sorted(names):
            _resolve(name, with_libraries=name not in (*TLS_MODULES, *PEER_MODULES))


def load_optional_libraries(*, has_tls: bool, has_peers: bool = False) -> None:
    """Load the cryptographic libraries, which take several megabytes, if this process can need them.

    `has_peers` is true for a bus that accepts connections from other hosts.
    """
    for name in (*(TLS_MODULES if has_tls else ()), *(PEER_MODULES if has_peers else ())):
        if name in sys.modules:
            _resolve(name, with_libraries=True)


def loaded_code_fingerprint() -> int | None:
    """Return a fingerprint of the files of all loaded modules, or None if a file is missing."""
    files = [getattr(module, "__dict__", {}).get("__file__") for module in sys.modules.values()]
    try:
        return hash(tuple(Path(file).stat().st_ctime_ns for file in files if file))
    except FileNotFoundError:
        return None


def _resolve(module_name: str, *, with_libraries: bool) -> None:
    module = sys.modules[module_name]
    # Reading an attribute resolves a lazy import, but reading the module's dictionary does not.
    for name, value in [*vars(module).items()]:
        if isinstance(value, LazyImportType):
            # Only the representation, such as `<lazy_import 'trio.run'>`, names the target.
            package = repr(value).split("'")[1].partition(".")[0]
            if package == "pycluster" or (with_libraries and package not in sys.stdlib_module_names):
                getattr(module, name)
