"""A server's additional TLS port, with its certificate and the server and client options."""

import subprocess
from pathlib import Path
from typing import Self

import attrs

from pycluster.bench.errors import BenchError, require_program
from pycluster.supervisor.changes.checks.ports import find_free_port_range


@attrs.frozen(kw_only=True)
class TlsPort:
    """A TLS port with the certificate and key files that the server and clients need."""

    port: int
    certificate: Path
    key: Path

    @classmethod
    def make(cls, directory: Path) -> Self:
        """Choose a free port and generate a self-signed certificate.

        Raises:
            BenchError: openssl is not installed, or failed.
        """
        program = require_program("openssl", "openssl")
        tls_port = cls(
            port=find_free_port_range(1), certificate=directory / "tls.crt", key=directory / "tls.key"
        )
        key_options = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2")
        name = ("-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost")
        files = ("-out", str(tls_port.certificate), "-keyout", str(tls_port.key))
        completed = subprocess.run(
            (program, "req", "-x509", *key_options, *name, *files),
            capture_output=True,
            text=True,
            check=False,
        )
        if completed.returncode != 0:
            raise BenchError(f"openssl: {completed.stderr.strip()}")
        return tls_port

    @property
    def server_options(self) -> tuple[str, ...]:
        """The Redis server options that enable this port."""
        files = ("--tls-cert-file", str(self.certificate), "--tls-key-file", str(self.key))
        return ("--tls-port", str(self.port), *files, "--tls-auth-clients", "no")

    @property
    def client_options(self) -> tuple[str, ...]:
        """The TLS options for redis-benchmark and redis-cli."""
        return ("--tls", "--cacert", str(self.certificate))
