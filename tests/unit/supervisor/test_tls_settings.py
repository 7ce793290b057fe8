"""Validation of TLS settings and certificates before a cluster starts."""

from pathlib import Path

import pytest
from support.certificates import Authority

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.tls_settings import certificate_warnings, check_tls, with_absolute_files


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority.make(tmp_path_factory.mktemp("tls") / "authority")


@pytest.fixture(scope="module")
def settings(authority: Authority) -> dict[str, str]:
    """TLS settings with a host certificate."""
    return authority.certify("host")


def test_a_cluster_without_certificates_has_nothing_to_check() -> None:
    assert check_tls({"maxmemory": "1gb"}, has_hosts=True, is_new=True) == []
    assert certificate_warnings({}, has_hosts=True) == []
    with pytest.raises(InputError, match="--tls-auth-clients-user needs certificates"):
        check_tls({"tls-auth-clients-user": "URI"}, has_hosts=True, is_new=True)


def test_what_is_missing_for_tls_is_named(settings: dict[str, str]) -> None:
    for missing, others, has_hosts, complaint in (
        ("tls-cert-file", {}, False, "--tls-key-file needs --tls-cert-file"),
        ("tls-key-file", {}, False, "--tls-cert-file needs --tls-key-file"),
        ("tls-ca-cert-file", {}, False, "--tls-auth-clients no lets them in without"),
        ("tls-ca-cert-file", {"tls-auth-clients": "no"}, True, "hosts check each other's certificates"),
        ("", {"tls-port": "6380"}, False, "--tls-port is for a server alone"),
        (
            "",
            {"tls-auth-clients": "no", "tls-auth-clients-user": "CN"},
            False,
            "needs certificates of clients",
        ),
        ("", {"tls-key-file": "/no/such.key"}, False, "cannot read /no/such.key: No such file"),
    ):
        given = {name: value for name, value in settings.items() if name != missing} | others
        with pytest.raises(InputError, match=complaint):
            check_tls(given, has_hosts=has_hosts, is_new=True)
    alone = {name: value for name, value in settings.items() if name != "tls-ca-cert-file"}
    for freed, has_hosts in (({}, False), ({"tls-cluster": "no"}, True)):
        assert check_tls({**alone, "tls-auth-clients": "no", **freed}, has_hosts=has_hosts, is_new=True) == []


def test_no_cluster_begins_with_an_expired_certificate_but_one_that_had_it_starts(
    authority: Authority,
) -> None:
    expired = authority.certify("old", days=0)
    with pytest.raises(InputError, match=r"TLS is not possible: the certificate .*old.crt has expired on"):
        check_tls(expired, has_hosts=True, is_new=True)
    [note] = check_tls(expired, has_hosts=True, is_new=False)
    assert "has expired on" in note
    assert certificate_warnings(expired, has_hosts=True) == [note]


def test_files_are_meant_from_where_the_user_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    settings = with_absolute_files({"tls-cert-file": "server.crt", "maxmemory": "1gb"})
    assert settings == {"tls-cert-file": str(tmp_path / "server.crt"), "maxmemory": "1gb"}
