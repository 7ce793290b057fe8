"""The certificate authority (CA) of a cluster that issues its own TLS certificates.

The CA key is derived from the cluster secret, so every host has it. A joining host can present a certificate
on its first connection, and losing a host never loses the key.
"""

import hashlib
import ipaddress
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Self

import attrs

# The fork server loads this module, and the library would add several megabytes to each node.
lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes, serialization
lazy from cryptography.hazmat.primitives.asymmetric import ec
lazy from cryptography.x509 import oid

SCRYPT_COST = 2**14
"""The CA's public key is public, so derivation must be slow to resist brute-forcing a human-chosen secret."""
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
HOST_COMMON_NAME = "pycluster host"

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# The RFC 5280 (4.1.2.5) value for a certificate without an expiration date.
_NO_EXPIRY_DATE = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)


@attrs.frozen
class CertificateAuthority:
    """The cluster's CA, which signs host certificates."""

    key: "ec.EllipticCurvePrivateKey" = attrs.field(repr=False)  # noqa: UP037 - keeps the import lazy

    @classmethod
    def from_secret(cls, secret: str) -> Self:
        """Derive the CA from the cluster secret. Takes tens of milliseconds."""
        data = hashlib.scrypt(secret.encode(), salt=b"pycluster authority", n=SCRYPT_COST, r=8, p=1, dklen=48)
        number = int.from_bytes(data, "big") % (P256_ORDER - 1) + 1
        return cls(ec.derive_private_key(number, ec.SECP256R1()))

    @classmethod
    def from_pem(cls, key_pem: bytes) -> Self:
        """Load the CA from a PEM private key. Raises ValueError unless it is a valid EC key."""
        key = serialization.load_pem_private_key(key_pem, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise ValueError("the CA key is not an elliptic curve key")
        return cls(key)

    @property
    def key_pem(self) -> bytes:
        """The CA's private key as unencrypted PKCS#8 PEM."""
        return key_to_pem(self.key)

    def certificate_pem(self) -> bytes:
        """Return the self-signed CA certificate, with which peers verify host certificates."""
        public_key = self.key.public_key()
        usage = _key_usage(signs_certificates=True)
        certificate = (
            _certificate_builder(self._subject_name, self._subject_name, public_key, _EPOCH, _NO_EXPIRY_DATE)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
            .sign(self.key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)

    def is_own_certificate(self, certificate_pem: bytes) -> bool:
        """Return whether `certificate_pem` is this CA's own certificate."""
        try:
            certificate = x509.load_pem_x509_certificate(certificate_pem)
        except ValueError:
            return False
        return certificate.subject == self._subject_name and certificate.public_key() == self.key.public_key()

    def issue(
        self,
        key: ec.EllipticCurvePrivateKey,
        names: Iterable[str],
        not_before: datetime,
        valid_for: timedelta,
    ) -> bytes:
        """Issue a host certificate for these hostnames and IP addresses, valid for server and client auth."""
        subject = x509.Name([x509.NameAttribute(oid.NameOID.COMMON_NAME, HOST_COMMON_NAME)])
        usages = [oid.ExtendedKeyUsageOID.SERVER_AUTH, oid.ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer_key = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        certificate = (
            _certificate_builder(
                subject, self._subject_name, key.public_key(), not_before, not_before + valid_for
            )
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.SubjectAlternativeName([*map(_general_name, names)]), critical=False)
            .add_extension(issuer_key, critical=False)
            .sign(self.key, hashes.SHA256())
        )
        return certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def _subject_name(self) -> x509.Name:
        digest = x509.SubjectKeyIdentifier.from_public_key(self.key.public_key()).digest
        return x509.Name(
            [x509.NameAttribute(oid.NameOID.COMMON_NAME, f"pycluster authority {digest.hex()[:8]}")]
        )


def new_key() -> ec.EllipticCurvePrivateKey:
    """Generate a P-256 private key for a host."""
    return ec.generate_private_key(ec.SECP256R1())


def read_key(key_pem: bytes) -> ec.EllipticCurvePrivateKey:
    """Load a host's PEM private key. Raises ValueError unless it is a valid EC key."""
    return CertificateAuthority.from_pem(key_pem).key


def key_to_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Serialize a private key as unencrypted PKCS#8 PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: ec.EllipticCurvePublicKey,
    not_before: datetime,
    not_after: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(not_before)
        .not_valid_after(not_after)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
    )


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)
