"""Validation of the files in the TLS settings before they are used."""

from pathlib import Path

import pytest
from support.certificates import Authority

from pycluster.runtime import clock
from pycluster.runtime.certificates import CertificateError, TlsFiles, Validity

DAY_S = 86_400


@pytest.fixture(scope="module")
def settings(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """TLS settings with a host certificate and the CA that it trusts."""
    return Authority.make(tmp_path_factory.mktemp("authority") / "ours").issue("host")


@pytest.fixture(scope="module")
def stranger(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """TLS settings issued by an untrusted CA."""
    return Authority.make(tmp_path_factory.mktemp("authority") / "theirs").issue("stranger")


def validate(settings: dict[str, str], *, between_hosts: bool = True) -> Validity:
    files = TlsFiles.of(settings)
    assert files is not None
    return files.examine(between_hosts=between_hosts)


def test_valid_certificate_reports_its_validity_period(settings: dict[str, str]) -> None:
    now_s = clock.unix_ms() / 1_000
    for between_hosts in (True, False):
        validity = validate(settings, between_hosts=between_hosts)
        assert 29 * DAY_S < validity.ends_s - now_s <= 30 * DAY_S
        assert validity.warning(now_s) == ""


def test_byte_order_marks_are_removed_without_memfd_create(
    settings: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("os.memfd_create", raising=False)
    marked = {name: str(tmp_path / name) for name in settings}
    for name, path in settings.items():
        Path(marked[name]).write_text(Path(path).read_text(), encoding="utf-8-sig")
    assert validate(marked) == validate(settings)


def test_unusable_tls_files_are_named_in_error(
    settings: dict[str, str], stranger: dict[str, str], tmp_path: Path
) -> None:
    cert, key, missing = settings["tls-cert-file"], settings["tls-key-file"], str(tmp_path / "missing")
    for changes, message in (
        ({"tls-cert-file": missing}, f"cannot read {missing}: No such file"),
        ({"tls-ca-cert-file": missing}, f"cannot read {missing}: No such file"),
        ({"tls-key-file": stranger["tls-key-file"]}, f"does not match the certificate in {cert}"),
        ({"tls-key-file": cert}, f"{cert} contains no private key"),
        ({"tls-cert-file": key}, f"{key} contains no certificate"),
        ({"tls-ca-cert-file": key}, f"{key} contains no certificate"),
        ({"tls-ca-cert-file": stranger["tls-ca-cert-file"]}, "is not accepted by"),
    ):
        with pytest.raises(CertificateError, match=message):
            validate({**settings, **changes})


def test_ca_directory_accepts_any_file_names(settings: dict[str, str], tmp_path: Path) -> None:
    (tmp_path / "ours.pem").write_bytes(Path(settings["tls-ca-cert-file"]).read_bytes())
    (tmp_path / "README").write_text("whom we believe")
    validate({**settings, "tls-ca-cert-file": "", "tls-ca-cert-dir": str(tmp_path)})
    with pytest.raises(CertificateError, match=r"cannot read .*/nowhere: No such file"):
        validate({**settings, "tls-ca-cert-file": "", "tls-ca-cert-dir": str(tmp_path / "nowhere")})


def test_server_only_certificate_is_rejected_for_inter_host_links(tmp_path: Path) -> None:
    settings = Authority.make(tmp_path / "authority").issue("server", usage="serverAuth")
    validate(settings, between_hosts=False)
    with pytest.raises(CertificateError, match="clientAuth"):
        validate(settings)


def test_expiring_or_invalid_certificate_causes_warning(tmp_path: Path) -> None:
    year = Validity(begins_s=0, ends_s=365 * DAY_S)
    assert year.warning(350 * DAY_S) == ""
    assert year.warning(352 * DAY_S) == "expires on 1971-01-01 00:00 UTC"
    assert year.warning(365 * DAY_S) == "expired on 1971-01-01 00:00 UTC"
    assert year.warning(-1) == "is not valid before 1970-01-01 00:00 UTC"
    week = Validity(begins_s=0, ends_s=7 * DAY_S)
    assert week.warning(5 * DAY_S) == ""
    assert "expires" in week.warning(6 * DAY_S)
    expired = validate(Authority.make(tmp_path / "authority").issue("old", days=0))
    assert "expired on" in expired.warning(clock.unix_ms() / 1_000)
