"""The production checklist's security: TLS, a password and an application user without `@dangerous`."""

import secrets
import ssl
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import quote

from pycluster.chaos.namespaces import SUBNET

HOSTS_MAX = 9
APPLICATION_USER = "application"
_PASSWORDS = {user: secrets.token_hex(16) for user in ("default", APPLICATION_USER)}
SECURITY_OPTIONS = (
    *("--tls", "--requirepass", _PASSWORDS["default"]),
    # A relay passes TLS through, so its clients receive the certificate of another host.
    *(f"--tls-name={SUBNET}.{number}" for number in range(1, HOSTS_MAX + 1)),
    *(
        "--user",
        APPLICATION_USER,
        "on",
        f">{_PASSWORDS[APPLICATION_USER]}",
        "~*",
        "&*",
        "+@all",
        "-@dangerous",
    ),
)
OPEN_OPTIONS = ("--protected-mode", "no")
"""Lets the client machine use a cluster without `SECURITY_OPTIONS`."""


class Access:
    """The credentials of one user of a cluster that was started with `SECURITY_OPTIONS`."""

    def __init__(self, user: str, directory: Path) -> None:
        self.user, self.password = user, _PASSWORDS[user]
        self._ca_file = directory / "tls" / "ca.crt"

    @cached_property
    def client_options(self) -> dict[str, Any]:
        """The arguments for `Cluster`."""
        context = ssl.create_default_context(cafile=self._ca_file)
        return {"username": self.user, "password": self.password, "ssl_context": context}

    def url(self, host: str, port: int) -> str:
        """Return a URL with the credentials and the CA file."""
        return f"rediss://{self.user}:{self.password}@{host}:{port}?ssl_ca_certs={quote(str(self._ca_file))}"
