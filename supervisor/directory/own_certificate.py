"""Generates a host's certificate before its processes start. The bus renews it afterwards."""

from pathlib import Path

lazy from cryptography import x509

from pycluster.runtime import clock
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import translate_file_errors
lazy from pycluster.runtime.own_certificate import OwnCertificate


def ensure_certificate(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Create or renew the TLS files if this host generates its own certificate. Blocks.

    Raises:
        SupervisorError: the files cannot be written.
    """
    if not config.makes_certificates:
        return
    certificate = OwnCertificate(
        folder=directory.certificate_dir, secret=config.bus_secret, names=config.certificate_names
    )
    with translate_file_errors(f"cannot write to {directory.certificate_dir}"):
        certificate.refresh(clock.unix_ms())


def authority_id(config: ClusterConfig) -> str:
    """Return the key identifier of the generated CA, "external" for other certificates, or "" without TLS."""
    if not config.makes_certificates:
        return "external" if config.settings.get("tls-cert-file") else ""
    certificate = x509.load_pem_x509_certificate(Path(config.settings["tls-ca-cert-file"]).read_bytes())
    return x509.SubjectKeyIdentifier.from_public_key(certificate.public_key()).digest.hex()
