"""Certificates and keys load in the formats that OpenSSL, CAs and text editors produce."""

import socket
import ssl
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from replication.served_engine import ServedEngine
from support.certificates import Authority

from pycluster.node._engine import EngineError
from pycluster.runtime.certificates import TlsFiles

HOST = "127.0.0.1"
PASSWORD = ("-passout", "pass:secret")

# Options for `openssl pkcs8 -topk8`: the key encryption schemes in use since 1998.
PKCS8_FORMS = """
    -v2 aes-128-cbc -v2prf hmacWithSHA1|-v2 aes-192-cbc -v2prf hmacWithSHA512|-v2 aes-256-cbc|-v2 des3
    -v2 camellia-256-cbc|-v2 aria-192-cbc|-v2prf hmacWithMD5|-v2prf hmacWithSHA512-256|-scrypt
    -v1 PBE-SHA1-3DES|-v1 PBE-SHA1-2DES|-v1 PBE-MD5-DES|-v1 PBE-SHA1-RC2-40
"""
# Options for `openssl ec`: the traditional format with `Proc-Type: 4,ENCRYPTED`.
TRADITIONAL_FORMS = "-aes128|-aes256|-des3|-camellia192|-aria256|-des"
LEGACY = ("-provider", "legacy", "-provider", "default")


@pytest.fixture(scope="module")
def files(authority: Authority) -> dict[str, str]:
    return authority.issue("node")


@pytest.fixture(scope="module")
def node(files: dict[str, str]) -> Iterator[ServedEngine]:
    with ServedEngine("a", **files, **{"tls-auto-reload-interval": "0"}) as served:
        yield served


def openssl(*args: str) -> None:
    subprocess.run(("openssl", *args), check=True, capture_output=True)


def configure(node: ServedEngine, settings: dict[str, str]) -> None:
    node.call(lambda engine: engine.config_set(settings))


def ping(port: int, files: dict[str, str], trusted: Path | str) -> bytes:
    """Send PING with this client certificate, trusting only the CA `trusted`, and return the reply."""
    context = ssl.create_default_context(cafile=str(trusted))
    context.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    with context.wrap_socket(socket.create_connection((HOST, port)), server_hostname=HOST) as client:
        client.sendall(b"PING\r\n")
        return client.recv(100)


def test_keys_load_with_every_openssl_encryption_scheme(
    node: ServedEngine, files: dict[str, str], tmp_path: Path
) -> None:
    new = [("pkcs8", "-topk8", *form.split()) for form in _forms(PKCS8_FORMS)]
    old = [("ec", *form.split()) for form in _forms(TRADITIONAL_FORMS)]
    failures = []
    for number, args in enumerate([*new, *old]):
        key = str(tmp_path / f"{number}.key")
        openssl(*args, *LEGACY, "-in", files["tls-key-file"], "-out", key, *PASSWORD)
        assert "ENCRYPTED" in Path(key).read_text()
        with pytest.raises(EngineError, match="tls-key-file-pass does not decrypt"):
            configure(node, {"tls-key-file": key, "tls-key-file-pass": "wrong"})
        try:
            configure(node, {"tls-key-file": key, "tls-key-file-pass": "secret"})
        except EngineError as exc:
            failures.append((args, str(exc)))
    assert not failures
    assert ping(node.port, files, files["tls-ca-cert-file"]) == b"+PONG\r\n"


def _forms(text: str) -> list[str]:
    return [form.strip() for form in text.replace("\n", "|").split("|") if form.strip()]


def test_server_sends_intermediate_cas_to_clients_that_trust_only_the_root(
    node: ServedEngine, authority: Authority, files: dict[str, str], tmp_path: Path
) -> None:
    region = authority.make_intermediate(tmp_path / "region")
    department = region.make_intermediate(tmp_path / "department")
    server = department.issue("server")
    known = tmp_path / "known.crt"
    known.write_text("".join(each.certificate.read_text() for each in (authority, department, region)))
    configure(node, {**server, "tls-ca-cert-file": str(known), "tls-key-file-pass": ""})
    assert ping(node.port, files, authority.certificate) == b"+PONG\r\n"


BOM = "\ufeff"


@pytest.mark.extended
@pytest.mark.parametrize(
    "change",
    [
        lambda text: BOM + text.replace("-----END CERTIFICATE-----\n", "-----END CERTIFICATE-----\n" + BOM),
        lambda text: BOM + text.replace("-----END CERTIFICATE-----\n", "-----END CERTIFICATE-----" + BOM),
        lambda text: text.replace("\n", "\r\n"),
        lambda text: text.replace(" CERTIFICATE", " X509 CERTIFICATE"),
    ],
    ids=["marks", "BOM instead of newline", "CRLF", "X509"],
)
def test_pem_files_with_bom_or_crlf_load_completely(
    node: ServedEngine, authority: Authority, tmp_path: Path, change: Callable[[str], str]
) -> None:
    def rewritten(name: str, text: str) -> str:
        (tmp_path / name).write_bytes(change(text).encode())
        return str(tmp_path / name)

    others = [Authority.make(tmp_path / name) for name in ("first", "second")]
    authorities = "".join(each.certificate.read_text() for each in (others[0], authority, others[1]))
    own = authority.issue("own")
    settings = {name: rewritten(name, Path(path).read_text()) for name, path in own.items()}
    settings["tls-ca-cert-file"] = rewritten("authorities", authorities)
    configure(node, {**settings, "tls-key-file-pass": ""})
    for each in (authority, *others):
        assert ping(node.port, each.issue("client"), authority.certificate) == b"+PONG\r\n"
    # OpenSSL reads the same files for connections between hosts.
    between = TlsFiles.between_hosts(settings)
    assert between is not None
    between.examine(between_hosts=True)
    assert len(between.context(server_side=True).get_ca_certs()) == 3


def test_openssl_trusted_certificate_format_is_accepted(
    node: ServedEngine, authority: Authority, files: dict[str, str], tmp_path: Path
) -> None:
    trusted = str(tmp_path / "trusted.crt")
    openssl("x509", "-in", str(authority.certificate), "-addtrust", "clientAuth", "-out", trusted)
    assert "TRUSTED CERTIFICATE" in Path(trusted).read_text()
    configure(node, {**files, "tls-ca-cert-file": trusted, "tls-key-file-pass": ""})
    assert ping(node.port, files, authority.certificate) == b"+PONG\r\n"


@pytest.mark.extended
@pytest.mark.parametrize("version", [1, 3])
def test_rotation_with_a_mismatched_key_keeps_the_old_certificate(
    authority: Authority, tmp_path: Path, version: int
) -> None:
    pairs = [_pair(authority, tmp_path / name, version) for name in ("old", "new")]
    live = tmp_path / "live.crt", tmp_path / "live.key"

    def copy(source: Path, target: Path) -> None:
        target.with_suffix(".part").write_bytes(source.read_bytes())
        target.with_suffix(".part").rename(target)

    for source, target in zip(pairs[0], live, strict=True):
        copy(source, target)
    settings = {
        "tls-cert-file": str(live[0]),
        "tls-key-file": str(live[1]),
        "tls-ca-cert-file": str(authority.certificate),
    }
    client = authority.issue("client")
    with ServedEngine("b", **settings) as node:
        copy(pairs[1][0], live[0])
        with pytest.raises(EngineError, match="the key does not match the certificate in"):
            configure(node, settings)
        assert _server_certificate(node.port, client) == _der(pairs[0][0])
        copy(pairs[1][1], live[1])
        configure(node, settings)
        assert _server_certificate(node.port, client) == _der(pairs[1][0])


def _pair(authority: Authority, stem: Path, version: int) -> tuple[Path, Path]:
    """Create a key and a certificate of the given X.509 version."""
    certificate, key, request = (stem.with_suffix(suffix) for suffix in (".crt", ".key", ".csr"))
    new = ("-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-keyout", str(key), "-out", str(request))
    openssl("req", *new)
    signed_by = (
        "-CA",
        str(authority.certificate),
        "-CAkey",
        str(authority.folder / "ca.key"),
        "-CAcreateserial",
    )
    extensions = stem.with_suffix(".ext")
    extensions.write_text("subjectAltName=IP:127.0.0.1\n")
    extension_args = ("-extfile", str(extensions)) if version == 3 else ()
    openssl("x509", "-req", "-in", str(request), *signed_by, *extension_args, "-out", str(certificate))
    return certificate, key


def _server_certificate(port: int, files: dict[str, str]) -> bytes | None:
    context = ssl.create_default_context(cafile=files["tls-ca-cert-file"])
    context.check_hostname = False
    context.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    with context.wrap_socket(socket.create_connection((HOST, port))) as client:
        return client.getpeercert(binary_form=True)


def _der(certificate: Path) -> bytes:
    return ssl.PEM_cert_to_DER_cert(certificate.read_text())
