"""The paths of a host's automatically generated TLS files.

Every CLI command imports this module, so it must not have slow imports.
"""

from pathlib import Path

FOLDER_NAME = "tls"
"""Relative to the cluster directory."""
AUTHORITY_CERTIFICATE, AUTHORITY_KEY = "ca.crt", "ca.key"


def files_in(folder: Path) -> dict[str, str]:
    """Return the paths of the TLS files in `folder`, keyed by Redis setting name."""
    return {
        "tls-cert-file": str(folder / "host.crt"),
        "tls-key-file": str(folder / "host.key"),
        "tls-ca-cert-file": str(folder / AUTHORITY_CERTIFICATE),
    }
