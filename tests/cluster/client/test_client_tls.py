"""TLS connections (`rediss://`): certificate verification and large transfers."""

import shutil
from pathlib import Path
from typing import Any

import pytest
from client_servers import shells
from client_servers.valkey import StandaloneValkey
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy

from pycluster.client.errors import NoNodeReachableError, TlsError

pytestmark = pytest.mark.skipif(
    shutil.which("openssl") is None, reason="needs openssl to create a certificate"
)

LARGE = b"x" * 3_000_000


def test_commands_and_large_values_pass_through_tls(shell: str, tmp_path: Path) -> None:
    async def scenario(client: Any) -> None:
        assert await client.set("k", LARGE) is True
        assert await client.get("k") == LARGE
        async with client.pipeline() as pipe:
            for number in range(100):
                pipe.set(f"k{number}", LARGE[:100_000])
                pipe.get(f"k{number}")
            assert (await pipe.execute())[1::2] == [LARGE[:100_000]] * 100

    certificate, key = make_certificate(tmp_path)
    with StandaloneValkey() as server, TcpProxy(server.address, (certificate, key)) as proxy:
        shells.run(shell, scenario, proxy.address, ssl=True, ssl_ca_certs=str(certificate))


@pytest.mark.parametrize("fault", ["unknown authority", "another name"])
def test_unverifiable_server_certificate_is_rejected(shell: str, fault: str, tmp_path: Path) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(NoNodeReachableError, match="certificate verify failed") as caught:
            await client.get("k")
        assert isinstance(caught.value.causes[0][1], TlsError)

    certificate, key = make_certificate(tmp_path, "DNS:elsewhere")
    trusted = {} if fault == "unknown authority" else {"ssl_ca_certs": str(certificate)}
    with TcpProxy(tls=(certificate, key)) as proxy:
        shells.run(shell, scenario, proxy.address, ssl=True, **trusted)
