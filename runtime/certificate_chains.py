"""Finds every certificate whose expiry would break TLS: the host's own, their issuers and the trusted CAs."""

import re
import warnings
from collections.abc import Iterator, Sequence

import attrs

# The library takes several megabytes, which a cluster without TLS does not need.
lazy from cryptography import exceptions, x509
lazy from cryptography.hazmat.primitives import serialization

from pycluster.runtime.certificates import CertificateError, TlsFiles, Validity, read_pem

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
        leaves: The server certificate, followed by the client certificate if that is a different one.
        issuers: The intermediate and root CAs of `leaves`.
        other_authorities: The remaining trusted CAs, which may have issued the certificates of clients.
    """

    leaves: tuple[Certificate, ...]
    issuers: tuple[Certificate, ...]
    other_authorities: tuple[Certificate, ...]

    def authorities_in_use(self, now_s: float) -> list[Certificate]:
        """Return the CAs to monitor. An unrelated CA that has expired is ordinary in a system's bundle."""
        others = (each for each in self.other_authorities if not each.validity.problem(now_s))
        return [*self.issuers, *others]


def read_chains(files: TlsFiles) -> Chains:
    """Read all certificates of `files`. Raises `CertificateError` if a file is unreadable."""
    found = (each for path in files.authority_files() for each in _certificates_in(path))
    # A renewed CA has the name and the key of its predecessor, and replaces it.
    trusted = {_identity(each): each for each in sorted(found, key=lambda each: each.validity.ends_s)}
    leaves: list[Certificate] = []
    issuers: list[Certificate] = []
    for path in dict.fromkeys((files.pair.cert_file, files.client_pair.cert_file)):
        if presented := list(_certificates_in(path)):
            leaves.append(presented[0])
            issuers += _issuers_of(presented[0], presented[1:], list(trusted.values()))
    known = {each.parsed for each in (*leaves, *issuers)}
    return Chains(
        leaves=tuple(leaves),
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


def _certificates_in(path: str) -> Iterator[Certificate]:
    for pem in _PEM_CERTIFICATE.findall(read_pem(path)):
        try:
            # Old roots in a system's bundle violate RFC 5280, for example with a serial number of 0.
            with warnings.catch_warnings(action="ignore"):
                certificate = Certificate(path, x509.load_pem_x509_certificate(pem))
                _identity(certificate)
        except (ValueError, x509.InvalidVersion, exceptions.UnsupportedAlgorithm) as exc:
            raise CertificateError(f"cannot read the expiry date of a certificate in {path}: {exc}") from exc
        yield certificate
