"""Auto-generated host certificates are accepted by clients and other hosts, even after clock jumps."""

import ssl
from pathlib import Path

import pytest

from pycluster.runtime import clock
from pycluster.runtime.certificates import TlsFiles, Validity
from pycluster.runtime.own_certificate import OwnCertificate, is_certifiable, passing_certificate
from pycluster.runtime.own_tls_files import files_in

SECRET = "0123456789abcdef0123456789abcdef"
DAY_MS = 86_400_000


def certificate_in(folder: Path, *names: str, secret: str = SECRET) -> OwnCertificate:
    return OwnCertificate(folder=folder, secret=secret, names=names)


def validity_of(folder: Path) -> Validity:
    files = TlsFiles.of(files_in(folder))
    assert files is not None
    return files.examine(between_hosts=True)


def handshake(folder: Path, name: str, authority: Path) -> None:
    """Complete a TLS handshake with a server that uses the files in `folder`, verifying host `name` as
    strictly as recent Python clients do.
    """
    client = ssl.create_default_context(cafile=authority)
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(*(files_in(folder)[f"tls-{kind}-file"] for kind in ("cert", "key")))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    peers = [
        client.wrap_bio(to_client, to_server, server_hostname=name),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    while peers:
        peer = peers.pop(0)
        try:
            peer.do_handshake()
        except ssl.SSLWantReadError:
            peers.append(peer)


def test_certificate_is_valid_for_each_host_name(tmp_path: Path) -> None:
    assert certificate_in(tmp_path, "10.0.0.7", "Cache.example.org").refresh(clock.unix_ms())
    for name in ("localhost", "127.0.0.1", "::1", "10.0.0.7", "cache.example.org"):
        handshake(tmp_path, name, tmp_path / "ca.crt")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, "10.0.0.8", tmp_path / "ca.crt")
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o600}


def test_hosts_with_same_secret_share_a_ca(tmp_path: Path) -> None:
    for name, secret in (("one", SECRET), ("two", SECRET), ("stranger", SECRET[::-1])):
        certificate_in(tmp_path / name, secret=secret).refresh(clock.unix_ms())
    handshake(tmp_path / "one", "localhost", tmp_path / "two" / "ca.crt")
    with passing_certificate(SECRET) as settings:
        handshake(tmp_path / "one", "localhost", Path(settings["tls-ca-cert-file"]))
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path / "one", "localhost", tmp_path / "stranger" / "ca.crt")


def test_certificate_is_renewed_well_before_expiry_and_after_clock_jump(tmp_path: Path) -> None:
    certificate, now_ms = certificate_in(tmp_path), clock.unix_ms()
    assert certificate.refresh(now_ms)
    key = (tmp_path / "host.key").read_bytes()
    assert not certificate.refresh(now_ms + 29 * DAY_MS)
    for jump in (31, 4_000, -40, -15_000):
        now_ms += jump * DAY_MS
        assert certificate.refresh(now_ms)
        validity = validity_of(tmp_path)
        assert validity.begins_s * 1_000 + 300 * DAY_MS < now_ms < validity.ends_s * 1_000 - 400 * DAY_MS
        assert not certificate.refresh(now_ms)
    assert (tmp_path / "host.key").read_bytes() == key


def test_certificate_is_reissued_for_new_names(tmp_path: Path) -> None:
    now_ms = clock.unix_ms()
    certificate_in(tmp_path, "one", "two").refresh(now_ms)
    assert not certificate_in(tmp_path, "two").refresh(now_ms)
    assert certificate_in(tmp_path, "three", "0.0.0.0").refresh(now_ms)
    assert {"three", "localhost"} <= validity_of(tmp_path).names
    assert not {"0.0.0.0", "one"} & validity_of(tmp_path).names


@pytest.mark.parametrize("name", ["ca.crt", "host.crt", "host.key"])
@pytest.mark.parametrize("is_lost", [True, False])
def test_missing_or_corrupt_files_are_regenerated(tmp_path: Path, name: str, is_lost: bool) -> None:
    now_ms = clock.unix_ms()
    certificate_in(tmp_path / "whole").refresh(now_ms)
    certificate_in(tmp_path / "hurt").refresh(now_ms)
    file = tmp_path / "hurt" / name
    if is_lost:
        file.unlink()
    else:
        file.write_text("no longer what it was")
    certificate_in(tmp_path / "hurt").refresh(now_ms)
    validity_of(tmp_path / "hurt")
    handshake(tmp_path / "hurt", "localhost", tmp_path / "whole" / "ca.crt")


def test_certificate_names_must_be_host_names_or_ip_addresses() -> None:
    assert all(map(is_certifiable, ("localhost", "*.example.org", "10.0.0.1", "fe80::1", "my_host")))
    assert not any(map(is_certifiable, ("", "a b", "-a", "http://a", "a\n", "*", "münchen")))
