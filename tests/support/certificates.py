"""Generates TLS certificates for tests."""

import subprocess
from pathlib import Path
from typing import Self

import attrs

NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
# Python's default, strict verification rejects a CA certificate without this extension.
CA_KEY_USAGE = "keyUsage=critical,keyCertSign,cRLSign"
ANY_HOST = "IP:127.0.0.1,DNS:localhost"


@attrs.frozen
class Authority:
    """A certificate authority (CA). Its own certificate is `ca.crt` in its folder."""

    folder: Path

    @classmethod
    def make(cls, folder: Path, *, days: int = 30, name: str = "") -> Self:
        """Create a new self-signed root CA."""
        folder.mkdir(parents=True)
        subject = _subject(name or folder.name)
        usage = ("-addext", CA_KEY_USAGE)
        _openssl(folder, "req", "-x509", *NEW_KEY, *subject, *usage, *_files("ca"), "-days", str(days))
        return cls(folder)

    @property
    def certificate(self) -> Path:
        """The path of the CA certificate, which peers need in order to trust this CA."""
        return self.folder / "ca.crt"

    def make_intermediate(self, folder: Path, *, days: int = 30) -> Self:
        """Create an intermediate CA that is signed by this one."""
        folder.mkdir(parents=True)
        _openssl(folder, "req", *NEW_KEY, *_subject(folder.name), *_files("ca", "csr"))
        (folder / "ca.ext").write_text(f"basicConstraints=critical,CA:TRUE\n{CA_KEY_USAGE}\n")
        signed_by = ("-CA", str(self.certificate), "-CAkey", str(self.folder / "ca.key"), "-CAcreateserial")
        cert_args = ("-days", str(days), "-extfile", "ca.ext", "-out", "ca.crt")
        _openssl(folder, "x509", "-req", "-in", "ca.csr", *signed_by, *cert_args)
        return type(self)(folder)

    def issue(self, name: str, *, days: int = 30, hosts: str = ANY_HOST, usage: str = "") -> dict[str, str]:
        """Issue a certificate and key, and return their paths keyed by Redis setting name.

        With `days=0`, the certificate is already expired.
        """
        extensions = f"subjectAltName={hosts}\n" + (f"extendedKeyUsage={usage}\n" if usage else "")
        (self.folder / f"{name}.ext").write_text(extensions)
        _openssl(self.folder, "req", *NEW_KEY, *_subject(name), *_files(name, "csr"))
        signed = ("-in", f"{name}.csr", "-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial")
        cert_args = ("-days", str(days), "-extfile", f"{name}.ext", "-out", f"{name}.crt")
        _openssl(self.folder, "x509", "-req", *signed, *cert_args)
        return {
            "tls-cert-file": str(self.folder / f"{name}.crt"),
            "tls-key-file": str(self.folder / f"{name}.key"),
            "tls-ca-cert-file": str(self.certificate),
        }


def make_certificate(folder: Path, hosts: str = ANY_HOST) -> tuple[Path, Path]:
    """Create a self-signed certificate, and return the paths of the certificate and its key."""
    names = ("-addext", f"subjectAltName={hosts}")
    _openssl(folder, "req", "-x509", *NEW_KEY, *_subject("test"), *names, *_files("server"), "-days", "2")
    return folder / "server.crt", folder / "server.key"


def _files(name: str, kind: str = "crt") -> tuple[str, ...]:
    return "-out", f"{name}.{kind}", "-keyout", f"{name}.key"


def _subject(name: str) -> tuple[str, str]:
    return "-subj", f"/CN={name}"


def _openssl(folder: Path, *args: str) -> None:
    subprocess.run(("openssl", *args), cwd=folder, check=True, capture_output=True)
