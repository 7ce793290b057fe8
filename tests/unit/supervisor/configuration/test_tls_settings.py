"""Validation of TLS settings and certificates before a cluster starts."""

from pathlib import Path

import pytest
from support.certificates import Authority

from pycluster.supervisor.configuration.tls_settings import (
    certificate_warnings,
    check_tls,
    with_absolute_paths,
)
from pycluster.supervisor.errors import InputError


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority.make(tmp_path_factory.mktemp("tls") / "authority")


@pytest.fixture(scope="module")
def settings(authority: Authority) -> dict[str, str]:
    """TLS settings with a host certificate."""
    return authority.issue("host")


def test_tls_auth_clients_user_is_rejected_without_tls() -> None:
    assert check_tls({"maxmemory": "1gb"}, has_hosts=True, is_new=True) == []
    assert certificate_warnings({}, has_hosts=True) == []
    with pytest.raises(InputError, match="--tls-auth-clients-user requires client certificates"):
        check_tls({"tls-auth-clients-user": "URI"}, has_hosts=True, is_new=True)


def test_missing_or_conflicting_tls_option_is_named(settings: dict[str, str]) -> None:
    for missing, others, has_hosts, message in (
        ("tls-cert-file", {}, False, "--tls-key-file requires --tls-cert-file"),
        ("tls-key-file", {}, False, "--tls-cert-file requires --tls-key-file"),
        ("tls-ca-cert-file", {}, False, "--tls-ca-cert-file is required.*--tls-auth-clients no"),
        ("tls-ca-cert-file", {"tls-auth-clients": "no"}, True, "hosts verify each other's certificates"),
        ("", {"tls-port": "6380"}, False, "--tls-port is only for a standalone node"),
        (
            "",
            {"tls-auth-clients": "no", "tls-auth-clients-user": "CN"},
            False,
            "requires client certificates",
        ),
        ("", {"tls-key-file": "/no/such.key"}, False, "cannot read /no/such.key: No such file"),
    ):
        given = {name: value for name, value in settings.items() if name != missing} | others
        with pytest.raises(InputError, match=message):
            check_tls(given, has_hosts=has_hosts, is_new=True)
    without_ca = {name: value for name, value in settings.items() if name != "tls-ca-cert-file"}
    for extra, has_hosts in (({}, False), ({"tls-cluster": "no"}, True)):
        assert (
            check_tls({**without_ca, "tls-auth-clients": "no", **extra}, has_hosts=has_hosts, is_new=True)
            == []
        )


def test_expired_certificate_fails_new_cluster_but_only_warns_for_existing_one(
    authority: Authority,
) -> None:
    expired = authority.issue("old", days=0)
    with pytest.raises(InputError, match=r"cannot enable TLS: the certificate .*old.crt expired on"):
        check_tls(expired, has_hosts=True, is_new=True)
    [note] = check_tls(expired, has_hosts=True, is_new=False)
    assert "expired on" in note
    assert certificate_warnings(expired, has_hosts=True) == [note]


def test_relative_paths_resolve_against_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    settings = with_absolute_paths({"tls-cert-file": "server.crt", "maxmemory": "1gb"})
    assert settings == {"tls-cert-file": str(tmp_path / "server.crt"), "maxmemory": "1gb"}
