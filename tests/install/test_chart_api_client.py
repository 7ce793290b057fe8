"""The pods' client of the Kubernetes API verifies the API server's certificate."""

import runpy
import ssl
from pathlib import Path

import pytest
from support.certificates import Authority
from support.chart import CHART
from support.kubernetes_api import serve

pytestmark = pytest.mark.extended


@pytest.mark.parametrize(
    ("is_trusted", "hosts", "error"),
    [
        (True, "IP:127.0.0.1", ""),
        (True, "IP:127.0.0.2", "IP address mismatch"),
        (False, "IP:127.0.0.1", "unable to get local issuer"),
    ],
)
def test_request_needs_a_trusted_certificate_for_the_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hosts: str, error: str, *, is_trusted: bool
) -> None:
    account = Authority.make(tmp_path / "account")
    (account.folder / "token").write_text("token")
    files = (account if is_trusted else Authority.make(tmp_path / "other")).issue("api", hosts=hosts)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    client = runpy.run_path(str(CHART / "files" / "api_server.py"))
    with serve(lambda _method, path, _body: {"path": path}, "127.0.0.1", tls) as port:
        monkeypatch.setenv("SERVICE_ACCOUNT", str(account.folder))
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(port))
        if error:
            with pytest.raises(client["ApiError"], match=error):
                client["request"]("GET", "/version")
        else:
            assert client["request"]("GET", "/version") == {"path": "/version"}
