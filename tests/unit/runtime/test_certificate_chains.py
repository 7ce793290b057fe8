"""The expiry of every certificate that TLS depends on is announced."""

import os
import ssl
from pathlib import Path

import pytest
from support.certificates import Authority

from pycluster.runtime import clock
from pycluster.supervisor.configuration.tls_settings import certificate_warnings, check_tls
from pycluster.supervisor.metrics.certificate import certificate_seconds_left

DAY_MS = 86_400_000


def concatenate(path: Path, *files: Path | str) -> str:
    path.write_bytes(b"".join(Path(each).read_bytes() for each in files))
    return str(path)


def advance(monkeypatch: pytest.MonkeyPatch, days: int) -> None:
    now_ms = clock.unix_ms() + days * DAY_MS
    monkeypatch.setattr(clock, "unix_ms", lambda: now_ms)


def days_left(settings: dict[str, str]) -> dict[str, int]:
    return {kind: round(left_s / 86_400) for kind, left_s in certificate_seconds_left(settings).items()}


@pytest.mark.parametrize("expiring", ["root", "intermediate", "clients"])
def test_expiring_authority_is_named_although_the_host_certificate_is_valid(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, expiring: str
) -> None:
    days = {"root": 900, "intermediate": 900, "clients": 900, expiring: 100}
    root, clients = (Authority.make(tmp_path / name, days=days[name]) for name in ("root", "clients"))
    intermediate = root.make_intermediate(tmp_path / "intermediate", days=days["intermediate"])
    settings = intermediate.issue("host", days=400)
    settings |= {
        "tls-cert-file": concatenate(tmp_path / "chain", settings["tls-cert-file"], intermediate.certificate),
        "tls-ca-cert-file": concatenate(tmp_path / "bundle", root.certificate, clients.certificate),
    }
    assert certificate_warnings(settings, has_hosts=True) == []
    advance(monkeypatch, 95)
    [warning] = check_tls(settings, has_hosts=True, is_new=True)
    path = tmp_path / ("chain" if expiring == "intermediate" else "bundle")
    assert warning.startswith(f"the certificate 'CN={expiring}' in {path} expires on")
    assert days_left(settings) == {"server": 305, "client": 0, "ca": 5}


def test_expired_authority_is_reported_only_if_it_has_signed_the_host_certificate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = (Authority.make(tmp_path / str(days), days=days, name="ca") for days in (10, 900))
    bundle = {"tls-ca-cert-file": concatenate(tmp_path / "bundle", new.certificate, old.certificate)}
    of_old, of_new = (each.issue("host", days=400) | bundle for each in (old, new))
    advance(monkeypatch, 20)
    [warning] = certificate_warnings(of_old, has_hosts=False)
    assert f"'CN=ca' in {tmp_path / 'bundle'} expired on" in warning
    assert certificate_warnings(of_new, has_hosts=False) == []
    assert days_left(of_new)["ca"] == 880


@pytest.mark.parametrize("fault", ["missing", "utf-16", "corrupt entry", "missing key"])
def test_unreadable_file_is_reported_and_hides_no_expiry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    authority = Authority.make(tmp_path / "ca", days=100)
    (folder := tmp_path / "trusted").mkdir()
    text, faulty = Path(authority.certificate).read_text(), tmp_path / "faulty.crt"
    (folder / "ca.crt").write_text(text)
    settings = authority.issue("host", days=98) | {"tls-ca-cert-dir": str(folder)}
    settings["tls-key-file" if fault == "missing key" else "tls-ca-cert-file"] = str(faulty)
    if fault == "utf-16":
        faulty.write_text(text, encoding="utf-16")
    elif fault == "corrupt entry":
        faulty.write_text(f"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n{text}")
    advance(monkeypatch, 95)
    assert days_left(settings) == {"server": 3, "client": 0, "ca": 5}
    warnings = certificate_warnings(settings, has_hosts=True)
    assert str(faulty) in warnings[0]
    assert sum("expires on" in each for each in warnings) == 2


def test_unreadable_files_in_the_ca_directory_are_reported_but_allow_a_start(tmp_path: Path) -> None:
    authority = Authority.make(tmp_path / "ca", days=100)
    (folder := tmp_path / "trusted").mkdir()
    for name in ("ca.crt", "forbidden.crt", "ca.key"):
        concatenate(folder / name, authority.certificate)
    (folder / "dangling.crt").symlink_to(tmp_path / "missing")
    settings = authority.issue("host", days=98) | {"tls-ca-cert-dir": str(folder)}
    forbidden, can_access, read_bytes = (
        {folder / "forbidden.crt", folder / "ca.key"},
        os.access,
        Path.read_bytes,
    )

    def read_if_permitted(path: Path) -> bytes:
        if path in forbidden:
            raise PermissionError(13, "Permission denied")
        return read_bytes(path)

    # File modes do not restrict root.
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "access", lambda path, mode: Path(path) not in forbidden and can_access(path, mode))
        patch.setattr(Path, "read_bytes", read_if_permitted)
        warnings = check_tls(settings, has_hosts=True, is_new=True)
        assert certificate_warnings(settings, has_hosts=True) == warnings
    assert warnings == [
        f"cannot read {folder}/dangling.crt: No such file or directory",
        f"cannot read {folder}/forbidden.crt: Permission denied",
    ]


def test_client_certificate_has_its_own_metric(tmp_path: Path) -> None:
    authority = Authority.make(tmp_path / "ca")
    client = authority.issue("client", days=3)
    settings = authority.issue("host", days=20)
    settings |= {f"tls-client-{kind}-file": client[f"tls-{kind}-file"] for kind in ("cert", "key")}
    assert days_left(settings) == {"server": 20, "client": 3, "ca": 30}


def test_system_bundle_is_readable(tmp_path: Path) -> None:
    if not (system := ssl.get_default_verify_paths().cafile):
        pytest.skip("this machine has no bundle of CAs")
    authority = Authority.make(tmp_path / "ca")
    bundle = concatenate(tmp_path / "bundle", system, authority.certificate)
    settings = authority.issue("host") | {"tls-ca-cert-file": bundle}
    assert all("expires on" in each for each in certificate_warnings(settings, has_hosts=False))
    assert days_left(settings)["server"] == 30
