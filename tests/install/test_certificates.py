"""Certificates that are made as the manual describes pass Python's strict verification."""

import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine
from support.shell_blocks import guide_commands

from pycluster.client import Cluster, ClusterError
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

HOST = "127.0.0.1"
KEY_USAGE = "-addext keyUsage=critical,keyCertSign,cRLSign"


def openssl_script(section: str) -> str:
    return "\n".join(
        line for line in guide_commands(section) if not line.startswith(("pycluster", "redis-cli"))
    )


def run(script: str, folder: Path) -> None:
    subprocess.run(["bash", "-ec", script], cwd=folder, check=True, capture_output=True)


@contextmanager
def tls_cluster(folder: Path) -> Iterator[tuple[CommandLine, int]]:
    """Run a cluster with the certificates in `folder`, and yield its CLI and its first port."""
    port = find_free_port_range(2)
    files = {"cert": "server.crt", "key": "server.key", "ca-cert": "ca.crt"}
    options = [f"--tls-{name}-file={folder / file}" for name, file in files.items()]
    with CommandLine(folder / "data") as cli:
        cli.succeed("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(port), *options)
        yield cli, port


def ping(client: type[Cluster[bytes] | redis.Redis], port: int, folder: Path) -> object:
    with client(
        HOST,
        port,
        ssl=True,
        ssl_ca_certs=str(folder / "ca.crt"),
        ssl_certfile=str(folder / "client.crt"),
        ssl_keyfile=str(folder / "client.key"),
    ) as connected:
        return connected.ping()


def test_both_clients_accept_the_certificates_of_the_guide(tmp_path: Path) -> None:
    assert ssl.VERIFY_X509_STRICT in ssl.create_default_context().verify_flags
    run(openssl_script("tls.md#use-your-own-certificates"), tmp_path)
    with tls_cluster(tmp_path) as (_cli, port):
        assert ping(Cluster, port, tmp_path)
        assert ping(redis.Redis, port, tmp_path)


def test_ca_without_key_usage_fails_only_clients_until_it_is_reissued(tmp_path: Path) -> None:
    script = openssl_script("tls.md#use-your-own-certificates")
    assert KEY_USAGE in script
    run(script.replace(KEY_USAGE, ""), tmp_path)
    with tls_cluster(tmp_path) as (cli, port):
        cli.succeed("restart", "--rolling")
        cli.succeed("status")
        cli.succeed("backup", str(tmp_path / "backup"))
        with pytest.raises(ClusterError, match="CA cert does not include key usage extension"):
            ping(Cluster, port, tmp_path)
        run(openssl_script("tls.md#add-a-key-usage-to-a-ca"), tmp_path)
        assert ping(Cluster, port, tmp_path)
        assert ping(redis.Redis, port, tmp_path)
        cli.succeed("status")
