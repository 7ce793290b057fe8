"""Builds TLS contexts for inter-host links from Redis's ``tls-*`` settings, and validates the files."""

import codecs
import ipaddress
import os
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any, Self
lazy import tempfile

import attrs

EXPIRY_WARNING_S = 14 * 86_400
EXPIRY_WARNING_FRACTION = 0.2
"""A certificate counts as expiring soon in its last two weeks, or in the last fifth of its lifetime if that
is shorter.
"""

# OpenSSL's X509_V_FLAG_NO_CHECK_TIME, which has no name in Python.
_X509_V_FLAG_NO_CHECK_TIME = 0x200000
_CR_LINE_ENDING_PATTERN = re.compile(rb"-----BEGIN [^\r\n]*\r+\S")


class CertificateError(ValueError):
    """The TLS files are unusable. The message names the file and the cause."""


@attrs.frozen(kw_only=True)
class Validity:
    """A certificate's validity period in Unix seconds, and the server's subject alternative names."""

    begins_s: float
    ends_s: float
    names: frozenset[str] = frozenset()

    def problem(self, now_s: float) -> str:
        """Return why the certificate is invalid at `now_s`, or "" if it is valid."""
        if now_s < self.begins_s:
            return f"is not valid before {_format_date(self.begins_s)}"
        return f"expired on {_format_date(self.ends_s)}" if now_s >= self.ends_s else ""

    def ends_soon(self, now_s: float) -> bool:
        """Return whether the certificate is due for renewal."""
        return self.ends_s - now_s <= min(
            EXPIRY_WARNING_S, EXPIRY_WARNING_FRACTION * (self.ends_s - self.begins_s)
        )

    def warning(self, now_s: float) -> str:
        """Return a warning if the certificate is invalid or expires soon, otherwise ""."""
        return self.problem(now_s) or (
            f"expires on {_format_date(self.ends_s)}" if self.ends_soon(now_s) else ""
        )


@attrs.frozen(kw_only=True)
class KeyPair:
    """The paths of a certificate and its private key, and the key's passphrase."""

    cert_file: str
    key_file: str
    key_pass: str = attrs.field(repr=False)

    @classmethod
    def from_settings(cls, settings: Mapping[str, str], prefix: str) -> Self:
        """Read the pair from the settings that start with `prefix`. Unset fields are empty."""
        return cls(
            cert_file=settings.get(f"{prefix}-cert-file", ""),
            key_file=settings.get(f"{prefix}-key-file", ""),
            key_pass=settings.get(f"{prefix}-key-file-pass", ""),
        )

    def load_into(self, context: ssl.SSLContext) -> None:
        """Load the certificate and key into `context`. Raises CertificateError."""
        certificate, key = map(read_pem, (self.cert_file, self.key_file))
        try:
            with (
                _path_without_boms(self.cert_file) as cert_file,
                _path_without_boms(self.key_file) as key_file,
            ):
                # Passing a password callback keeps OpenSSL from prompting on the terminal.
                context.load_cert_chain(cert_file, key_file, lambda: self.key_pass)
        except ssl.SSLError as exc:
            problem = f"{self.key_file} contains no private key"
            if b" CERTIFICATE-" not in certificate:
                problem = f"{self.cert_file} contains no certificate"
            elif exc.reason == "KEY_VALUES_MISMATCH":
                problem = f"the key in {self.key_file} does not match the certificate in {self.cert_file}"
            elif b"ENCRYPTED" in key:
                problem = f"{self.key_file} is encrypted, and the passphrase is missing or wrong"
            raise CertificateError(problem) from exc


@attrs.frozen(kw_only=True)
class TlsFiles:
    """A host's certificate, private key and trusted CAs.

    Outgoing connections use a separate client certificate if one is configured.
    """

    pair: KeyPair
    client_pair: KeyPair
    ca_cert_file: str = ""
    ca_cert_dir: str = ""
    protocols: str = ""

    @classmethod
    def of(cls, settings: Mapping[str, str]) -> Self | None:
        """Return the files configured in `settings`, or None if no certificate is configured."""
        pair = KeyPair.from_settings(settings, "tls")
        if not pair.cert_file:
            return None
        client_pair = KeyPair.from_settings(settings, "tls-client")
        return cls(
            pair=pair,
            client_pair=client_pair if client_pair.cert_file else pair,
            ca_cert_file=settings.get("tls-ca-cert-file", ""),
            ca_cert_dir=settings.get("tls-ca-cert-dir", ""),
            protocols=settings.get("tls-protocols", ""),
        )

    @classmethod
    def between_hosts(cls, settings: Mapping[str, str]) -> Self | None:
        """Return the files for inter-host connections, or None if those do not use TLS."""
        files = cls.of(settings)
        is_enabled = (
            files is not None and files.knows_authorities and settings.get("tls-cluster", "yes") == "yes"
        )
        return files if is_enabled else None

    @property
    def knows_authorities(self) -> bool:
        """Whether a CA is configured, so that peer certificates can be verified."""
        return bool(self.ca_cert_file or self.ca_cert_dir)

    @property
    def stamps(self) -> tuple[tuple[int, int, int] | None, ...]:
        """The mtime, inode and size of each file, to detect that one was modified or replaced."""
        pairs = (self.pair, self.client_pair)
        paths = [path for pair in pairs for path in (pair.cert_file, pair.key_file)]
        return tuple(_file_stamp(path) for path in (*paths, self.ca_cert_file, self.ca_cert_dir) if path)

    def authority_files(self) -> list[str]:
        """Return the paths of the files with trusted CAs. Raises CertificateError."""
        in_directory = ca_files_in(self.ca_cert_dir) if self.ca_cert_dir else []
        return [self.ca_cert_file, *in_directory] if self.ca_cert_file else in_directory

    def context(self, *, server_side: bool) -> ssl.SSLContext:
        """Build the context for inter-host links: mutual TLS that verifies the chain but not the hostname.

        Raises:
            CertificateError: a file is missing, unreadable or corrupt, or the key does not match the
                certificate.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server_side else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        context.minimum_version, context.maximum_version = self._tls_version_range()
        context.options |= ssl.OP_NO_RENEGOTIATION
        if server_side:
            # Sessions are never resumed.
            context.num_tickets = 0
        (self.pair if server_side else self.client_pair).load_into(context)
        _load_ca_certificates(context, self.authority_files())
        return context

    def examine(self, *, between_hosts: bool) -> Validity:
        """Validate the files with an in-memory handshake, ignoring expiry, and return their validity period.

        Args:
            between_hosts: Whether the certificate must also be valid for inter-host links, not only for
                serving clients.

        Raises:
            CertificateError: the files are unusable.
        """
        server, client = (self.context(server_side=server_side) for server_side in (True, False))
        if not between_hosts:
            # Use the certificate as its own trust anchor: clients decide which CAs they trust.
            server.verify_mode = ssl.CERT_NONE
            client.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            _load_ca_certificates(client, [self.pair.cert_file])
        for context in (server, client):
            context.verify_flags |= ssl.VerifyFlags(_X509_V_FLAG_NO_CHECK_TIME)
        try:
            return _validity_from_handshake(server, client)
        except ssl.SSLCertVerificationError as exc:
            reason = exc.verify_message
            if "purpose" in reason:
                reason = "extendedKeyUsage must include serverAuth, and also clientAuth for inter-host links"
            by_ca = f" by {self.ca_cert_file or self.ca_cert_dir}" if between_hosts else ""
            raise CertificateError(f"{self.pair.cert_file} is not accepted{by_ca}: {reason}") from exc
        except ssl.SSLError as exc:
            raise CertificateError(f"{self.pair.cert_file} is unusable: {ssl_error_reason(exc)}") from exc

    def _tls_version_range(self) -> tuple[ssl.TLSVersion, ssl.TLSVersion]:
        """Return the minimum and maximum protocol versions. Inter-host links require at least TLS 1.2."""
        known = {"tlsv1.2": ssl.TLSVersion.TLSv1_2, "tlsv1.3": ssl.TLSVersion.TLSv1_3}
        wanted = [known[name] for name in self.protocols.lower().split() if name in known] or known.values()
        return min(wanted), max(wanted)


def ssl_error_reason(error: ssl.SSLError) -> str:
    """Return OpenSSL's error reason as lowercase text."""
    return (error.reason or str(error)).replace("_", " ").lower()


def _load_ca_certificates(context: ssl.SSLContext, files: list[str]) -> None:
    for each in files:
        with _path_without_boms(each) as path:
            try:
                context.load_verify_locations(path)
            except ssl.SSLError as exc:
                raise CertificateError(f"{each} contains no certificate") from exc


def ca_files_in(directory: str, *, with_unreadable: bool = False) -> list[str]:
    """List the certificate files in a directory. OpenSSL alone would only find names created by
    ``rehash``. Unreadable files are skipped, as by the engine, unless ``with_unreadable`` is set.
    """

    def has_certificate(path: Path) -> bool:
        if not os.access(path, os.R_OK):
            # A CA's private key is often stored here, and is meant to be unreadable.
            return with_unreadable and path.suffix != ".key" and not path.is_dir()
        if not path.is_file():
            return False
        # A file in UTF-16 is listed, so that loading it reports the encoding.
        return b" CERTIFICATE-" in path.read_bytes().replace(b"\0", b"")

    try:
        return [str(path) for path in sorted(Path(directory).iterdir()) if has_certificate(path)]
    except OSError as exc:
        raise CertificateError(f"cannot read {directory}: {exc.strerror}") from exc


@contextmanager
def _path_without_boms(path: str) -> Iterator[str]:
    """Yield the path of the file, or of a copy without BOMs: OpenSSL skips a certificate that follows a
    BOM.
    """
    text = read_pem(path)
    if text == Path(path).read_bytes():
        yield path
        return
    with _anonymous_file() as file:
        file.write(text)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"


def _anonymous_file() -> IO[bytes]:
    """Open a private, unnamed temporary file. It may hold a private key, so memory is preferred to disk."""
    if hasattr(os, "memfd_create"):  # missing if Python was built against glibc before 2.27
        return os.fdopen(os.memfd_create("certificate"), "wb")
    return tempfile.TemporaryFile(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None)


def read_pem(path: str) -> bytes:
    """Read a file and strip its BOMs. Unlike OpenSSL's errors, the error raised here names the file."""
    try:
        text = Path(path).read_bytes()
    except OSError as exc:
        raise CertificateError(f"cannot read {path}: {exc.strerror}") from exc
    if b"-----BEGIN" not in text and b"-----BEGIN" in text.replace(b"\0", b""):
        raise CertificateError(f"{path} is encoded as UTF-16 or UTF-32; save it as UTF-8")
    if _CR_LINE_ENDING_PATTERN.search(text):
        raise CertificateError(f"{path} has CR line endings; save it with LF or CRLF")
    return text.replace(codecs.BOM_UTF8, b"\n")


def _validity_from_handshake(server_context: ssl.SSLContext, client_context: ssl.SSLContext) -> Validity:
    """Run a handshake and return the period in which both peers' certificates are valid. Raises SSLError."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server)
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    waiting = [client, server]
    while waiting:
        end = waiting.pop(0)
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            waiting.append(end)
    peer_certificates = [certificate for end in (client, server) if (certificate := end.getpeercert())]
    begins, ends = (
        [ssl.cert_time_to_seconds(str(certificate[name])) for certificate in peer_certificates]
        for name in ("notBefore", "notAfter")
    )
    return Validity(
        begins_s=max(begins), ends_s=min(ends), names=_subject_alt_names(client.getpeercert() or {})
    )


def _subject_alt_names(certificate: Mapping[str, Any]) -> frozenset[str]:
    """Return the subject alternative names: DNS names in lowercase, IP addresses in canonical form."""
    names = set()
    for kind, name in certificate.get("subjectAltName", ()):
        if kind == "DNS":
            names.add(name.lower())
        elif kind == "IP Address":
            names.add(str(ipaddress.ip_address(name.strip())))
    return frozenset(names)


def _file_stamp(path: str) -> tuple[int, int, int] | None:
    try:
        found = Path(path).stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_ino, found.st_size


def _format_date(unix_s: float) -> str:
    return f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%d %H:%M} UTC"
