"""The TLS certificate that a host issues to itself and renews while it is running.

Renewal replaces only the certificate, not the host key or the CA key, so readers of the files always see a
matching pair.
"""

import contextlib
import fcntl
import ipaddress
import os
import re
import socket
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path

import attrs
lazy import psutil

from pycluster.runtime import clock
from pycluster.runtime.bind import is_loopback
from pycluster.runtime.certificate_authority import CertificateAuthority, key_to_pem, new_key, read_key
from pycluster.runtime.certificates import CertificateError, TlsFiles, Validity
from pycluster.runtime.files import replace_file
from pycluster.runtime.own_tls_files import AUTHORITY_CERTIFICATE, AUTHORITY_KEY, files_in

VALID_BEFORE_ISSUE_S, VALID_AFTER_ISSUE_S = 360 * 86_400, 460 * 86_400
"""The validity period before and after the time of issue. It tolerates clocks that are off by months, and
stays below 825 days, the maximum that some systems accept.
"""
RENEW_AFTER_S = 30 * 86_400
"""Renew the certificate once the clock differs from the time of issue by more than this."""
WILDCARD_ADDRESSES = ("0.0.0.0", "::", "*")

_HOSTNAME_PATTERN = re.compile(r"(\*\.)?[A-Za-z0-9_]([A-Za-z0-9._-]{0,250}[A-Za-z0-9_])?")


def is_certifiable(name: str) -> bool:
    """Return whether `name` is a hostname or IP address that a certificate can contain."""
    return _parse_ip(name) is not None or _HOSTNAME_PATTERN.fullmatch(name) is not None


@attrs.define(kw_only=True)
class OwnCertificate:
    """Manages the automatically generated TLS files of one host.

    Args:
        folder: The directory for the files. Created if it does not exist.
        secret: The cluster secret.
        names: The hostnames and addresses that clients use for this host. A wildcard address expands to all
            local addresses.
    """

    folder: Path
    secret: str = attrs.field(repr=False)
    names: tuple[str, ...]
    _cached_validity: tuple[object, Validity] | None = attrs.field(default=None, init=False, repr=False)

    def refresh(self, now_ms: int) -> bool:
        """Create or renew the files as of Unix time `now_ms`, and return whether any changed. Blocking.

        Raises:
            OSError: the files cannot be written. The existing files remain usable.
        """
        if self._is_up_to_date(now_ms):
            return False
        self.folder.mkdir(mode=0o700, exist_ok=True)
        with _lock_directory(self.folder):
            # Another process may have renewed the files in the meantime.
            if self._is_up_to_date(now_ms):
                return False
            self._issue(now_ms)
        return True

    def _is_up_to_date(self, now_ms: int) -> bool:
        files = TlsFiles.of(files_in(self.folder))
        assert files is not None, "files_in always names a certificate file"
        stamps = files.stamps
        if self._cached_validity is None or self._cached_validity[0] != stamps:
            try:
                self._cached_validity = stamps, files.examine(between_hosts=True)
            except CertificateError:
                self._cached_validity = None
                return False
        validity = self._cached_validity[1]
        issued_s = validity.begins_s + VALID_BEFORE_ISSUE_S
        return abs(now_ms / 1_000 - issued_s) <= RENEW_AFTER_S and self._required_names() <= validity.names

    def _required_names(self) -> frozenset[str]:
        """Return all hostnames and addresses that the certificate must cover."""
        names = {"localhost", "127.0.0.1", "::1", socket.gethostname(), *self.names}
        if names.intersection(WILDCARD_ADDRESSES):
            names = (names - {*WILDCARD_ADDRESSES}) | local_addresses()
        return frozenset(_normalize_name(name) for name in names if is_certifiable(name))

    def _issue(self, now_ms: int) -> None:
        authority = self._load_or_create_ca()
        files = {name: Path(path) for name, path in files_in(self.folder).items()}
        try:
            key = read_key(files["tls-key-file"].read_bytes())
        except FileNotFoundError, ValueError:
            key = new_key()
            replace_file(files["tls-key-file"], key_to_pem(key), mode=0o600)
        not_before = datetime.fromtimestamp(now_ms // 1_000, UTC) - timedelta(seconds=VALID_BEFORE_ISSUE_S)
        valid_for = timedelta(seconds=VALID_BEFORE_ISSUE_S + VALID_AFTER_ISSUE_S)
        certificate = authority.issue(key, sorted(self._required_names()), not_before, valid_for)
        replace_file(files["tls-cert-file"], certificate, mode=0o600)

    def _load_or_create_ca(self) -> CertificateAuthority:
        """Load the cluster's CA, recreating its files if they are missing or corrupt."""
        certificate, key = self.folder / AUTHORITY_CERTIFICATE, self.folder / AUTHORITY_KEY
        try:
            authority = CertificateAuthority.from_pem(key.read_bytes())
        except FileNotFoundError, ValueError:
            authority = CertificateAuthority.from_secret(self.secret)
            replace_file(key, authority.key_pem, mode=0o600)
        if not (certificate.exists() and authority.is_own_certificate(certificate.read_bytes())):
            replace_file(certificate, authority.certificate_pem(), mode=0o600)
        return authority


@contextlib.contextmanager
def passing_certificate(secret: str) -> Iterator[Mapping[str, str]]:
    """Yield the TLS settings of a temporary certificate, for a host that has not joined the cluster yet."""
    with tempfile.TemporaryDirectory(prefix="pycluster-") as folder:
        OwnCertificate(folder=Path(folder), secret=secret, names=()).refresh(clock.unix_ms())
        yield files_in(Path(folder))


def local_addresses() -> frozenset[str]:
    """Return this machine's IP addresses, except loopback and link-local addresses."""
    found: Iterable[str] = (
        each.address
        for addresses in psutil.net_if_addrs().values()
        for each in addresses
        if each.family in (socket.AF_INET, socket.AF_INET6)
    )
    # An address with a % is link-local.
    return frozenset(address for address in found if "%" not in address and not is_loopback(address))


@contextlib.contextmanager
def _lock_directory(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _parse_ip(name: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(name)
    except ValueError:
        return None


def _normalize_name(name: str) -> str:
    """Normalize a name to the form used in :attr:`Validity.names`."""
    return str(_parse_ip(name) or name.lower())
