"""`up --tls` generates certificates, even for a running cluster, and they survive moving its directory."""

from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from support.certificates import Authority
from support.command_line import CommandLine

pytestmark = pytest.mark.extended

Up = Callable[..., int]


def ping_over_tls(port: int, path: Path) -> bool:
    """Return whether a node responds over TLS with a certificate signed by the CA in `path`."""
    authority = str(path / "tls" / "ca.crt")
    with redis.Redis(port=port, ssl=True, ssl_ca_certs=authority, ssl_check_hostname=True) as client:
        return bool(client.ping())


def test_tls_can_be_enabled_at_runtime_and_survives_moving_the_directory(
    up: Up, command_line: CommandLine, tmp_path: Path
) -> None:
    port = up(nodes=2, replicas=1)
    changed = command_line.run("up", "--tls")
    assert changed.returncode == 0, changed.stderr
    authority = command_line.path / "tls" / "ca.crt"
    assert f"redis-cli -c -p {port} --tls --cacert {authority}\n" in changed.stderr
    assert ping_over_tls(port, command_line.path)
    assert "is already running" in command_line.run("up", "--tls").stderr
    command_line.succeed("down")
    moved = CommandLine(tmp_path / "moved")
    command_line.path.rename(moved.path)
    try:
        moved.succeed("up", "--detach")
        assert ping_over_tls(port, moved.path)
    finally:
        moved.succeed("down")
        moved.path.rename(command_line.path)


def test_user_supplied_certificates_replace_generated_ones(
    up: Up, command_line: CommandLine, tmp_path: Path
) -> None:
    port = up(nodes=1)
    command_line.succeed("up", "--tls")
    files = Authority.make(tmp_path / "authority").issue("host")
    both = command_line.run("up", "--tls", "--tls-cert-file", files["tls-cert-file"])
    assert (both.returncode, "cannot be combined with --tls-cert-file" in both.stderr) == (2, True)
    named = command_line.run("up", "--tls-name", "cache.example.org")
    assert (named.returncode, named.stderr) == (0, "tls-name is now cache.example.org (was none)\n")
    replaced = command_line.run("up", *(word for name, path in files.items() for word in (f"--{name}", path)))
    assert "tls-auth-clients is now yes (was optional)\n" in replaced.stderr
    with redis.Redis(port=port) as client:
        assert client.config_get("tls-*")["tls-auth-clients"] == "yes"
    with pytest.raises(redis.ConnectionError):
        ping_over_tls(port, command_line.path)
    command_line.succeed("up", "--tls-cert-file", "", "--tls-key-file", "", "--tls-ca-cert-file", "")
    command_line.succeed("up", "--tls")
    assert ping_over_tls(port, command_line.path)
