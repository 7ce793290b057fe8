"""Finds every certificate whose expiry would break TLS: the host's own, their issuers and the trusted CAs."""

import re
import warnings
from collections.abc import Iterator, Sequence

import attrs

# The library takes several megabytes, which a cluster without TLS does not need.
lazy from cryptography import exceptions, x509
lazy from cryptography.hazmat.primitives import serialization

from pycluster.runtime.certificates import CertificateError, TlsFiles, Validity, ca_files_in, read_pem

_PEM_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


@attrs.frozen
class Certificate:
    """A certificate, and the path of the file that contains it."""

    path: str
    parsed: "x509.Certificate"  # noqa: UP037 - attrs would resolve the lazy import

    @property
    def validity(self) -> Validity:
        """The validity period."""
        begins, ends = self.parsed.not_valid_before_utc, self.parsed.not_valid_after_utc
        return Validity(begins_s=begins.timestamp(), ends_s=ends.timestamp())

    def __str__(self) -> str:
        return f"the certificate {self.parsed.subject.rfc4514_string()!r} in {self.path}"

    def is_issued_by(self, issuer: Certificate) -> bool:
        """Whether `issuer` has signed this certificate."""
        try:
            self.parsed.verify_directly_issued_by(issuer.parsed)
        except exceptions.InvalidSignature:
            return False
        except ValueError, TypeError, exceptions.UnsupportedAlgorithm:
            # The names differ, or the library cannot check this kind of signature.
            return self.parsed.issuer == issuer.parsed.subject
        return True


@attrs.frozen(kw_only=True)
class Chains:
    """The certificates in a host's TLS files.

    Attributes:
        server: The server certificate, or None if it is unreadable.
        client: The client certificate, or None if it is unreadable or there is no separate one.
        issuers: The intermediate and root CAs of both.
        other_authorities: The remaining trusted CAs, which may have issued the certificates of clients.
        problems: The error of each file or certificate that is unreadable, and therefore missing here.
    """

    server: Certificate | None
    client: Certificate | None
    issuers: tuple[Certificate, ...]
    other_authorities: tuple[Certificate, ...]
    problems: tuple[str, ...]

    def authorities_in_use(self, now_s: float) -> list[Certificate]:
        """Return the CAs to monitor. An unrelated CA that has expired is ordinary in a system's bundle."""
        others = (each for each in self.other_authorities if not each.validity.problem(now_s))
        return [*self.issuers, *others]


def read_chains(files: TlsFiles) -> Chains:
    """Read all certificates of `files`. Unreadable files and certificates are listed and skipped."""
    problems: list[str] = []
    paths = [files.ca_cert_file] if files.ca_cert_file else []
    try:
        paths += ca_files_in(files.ca_cert_dir, with_unreadable=True) if files.ca_cert_dir else []
    except CertificateError as exc:
        problems.append(str(exc))
    found = (each for path in paths for each in _certificates_in(path, problems) if each)
    # A renewed CA has the name and the key of its predecessor, and replaces it.
    trusted = {_identity(each): each for each in sorted(found, key=lambda each: each.validity.ends_s)}
    leaves: list[Certificate | None] = []
    issuers: list[Certificate] = []
    for path in dict.fromkeys((files.pair.cert_file, files.client_pair.cert_file)):
        leaf, *presented = [*_certificates_in(path, problems)] or [None]
        leaves.append(leaf)
        issuers += _issuers_of(leaf, [*filter(None, presented)], [*trusted.values()]) if leaf else []
    known = {each.parsed for each in (*leaves, *issuers) if each}
    return Chains(
        server=leaves[0],
        client=leaves[1] if len(leaves) > 1 else None,
        problems=tuple(dict.fromkeys(problems)),
        issuers=tuple(dict.fromkeys(issuers)),
        other_authorities=tuple(each for each in trusted.values() if each.parsed not in known),
    )


def _issuers_of(
    leaf: Certificate, presented: Sequence[Certificate], trusted: Sequence[Certificate]
) -> list[Certificate]:
    """Build the chain as a peer would, which may know only the root: it uses the presented intermediates."""
    roots = [each for each in trusted if each.parsed.issuer == each.parsed.subject]
    chain = [leaf]
    while not chain[-1].is_issued_by(chain[-1]):
        candidates = (each for each in (*roots, *presented, *trusted) if each not in chain)
        if (issuer := next(filter(chain[-1].is_issued_by, candidates), None)) is None:
            break
        chain.append(issuer)
    return chain[1:]


def _identity(certificate: Certificate) -> tuple[x509.Name, bytes]:
    encoding = (serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return certificate.parsed.subject, certificate.parsed.public_key().public_bytes(*encoding)


def _certificates_in(path: str, problems: list[str]) -> Iterator[Certificate | None]:
    """Yield a file's certificates, with None for an unreadable one. Appends errors to `problems`."""
    try:
        text = read_pem(path)
    except CertificateError as exc:
        problems.append(str(exc))
        return
    for pem in _PEM_CERTIFICATE.findall(text):
        try:
            # Old roots in a system's bundle violate RFC 5280, for example with a serial number of 0.
            with warnings.catch_warnings(action="ignore"):
                certificate = Certificate(path, x509.load_pem_x509_certificate(pem))
                _identity(certificate)
        except (ValueError, x509.InvalidVersion, exceptions.UnsupportedAlgorithm) as exc:
            problems.append(f"cannot read the expiry date of a certificate in {path}: {exc}")
            yield None
        else:
            yield certificate
