"""`tls-auth-clients-user` authenticates a client as the user named in its certificate."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from differential.wire import encode
from replication.served_engine import INTERNAL_USER, SECRET, ServedEngine
from support.certificates import Authority

from pycluster.bus.plain.relay import relay_token
from pycluster.node._engine import EngineError

HOST = "127.0.0.1"
URIS = "URI:spiffe://test/nobody,URI:spiffe://test/writer"


@pytest.fixture(scope="module")
def node(authority: Authority) -> Iterator[ServedEngine]:
    """A cluster node with two enabled users and one disabled user."""
    with ServedEngine("a", **authority.issue("node")) as served:
        with served.client() as client:
            for name, state in (("reader", "on"), ("spiffe://test/writer", "on"), ("retired", "off")):
                client.execute_command("ACL", "SETUSER", name, state, ">secret", "~*", "+get", "+acl|whoami")
        yield served


def run_with_whoami(node: ServedEngine, files: dict[str, str], *commands: str) -> list[str]:
    """Send the commands and ACL WHOAMI right after the handshake with this certificate, and return the
    replies.
    """
    with socket.create_connection((HOST, node.port)) as plain:
        return send_over_tls(plain, files, *commands, "ACL WHOAMI")


def send_over_tls(plain: socket.socket, files: dict[str, str], *commands: str) -> list[str]:
    context = ssl.create_default_context(cafile=files["tls-ca-cert-file"])
    context.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    with closing(context.wrap_socket(plain, server_hostname=HOST)) as client:
        client.sendall("".join(f"{command}\r\n" for command in commands).encode())
        replies = client.makefile("r", newline="\r\n")
        lines = [replies.readline().rstrip() for _ in commands]
        return [*lines[:-1], replies.readline().rstrip()] if lines[-1].startswith("$") else lines


@pytest.mark.parametrize(
    ("setting", "name", "user"),
    [
        ("off", "reader", "default"),
        ("CN", "reader", "reader"),
        ("CN", "retired", "default"),
        ("CN", "unknown", "default"),
        ("URI", "reader", "spiffe://test/writer"),
        ("URI", "nameless", "default"),
    ],
)
def test_certificate_authenticates_the_named_user_if_enabled(
    node: ServedEngine, authority: Authority, setting: str, name: str, user: str
) -> None:
    node.call(lambda engine: engine.config_set({"tls-auth-clients-user": setting}))
    files = authority.issue(name, hosts=URIS if name == "reader" else "DNS:localhost")
    with node.client() as client:
        client.execute_command("ACL", "LOG", "RESET")
        assert run_with_whoami(node, files) == [user]
        refused = [(entry["reason"], entry["username"]) for entry in client.acl_log()]
    is_refused = setting != "off" and user == "default" and name != "nameless"
    assert refused == ([("tls-cert", name)] if is_refused else [])


def test_certificate_user_gains_no_permissions_through_reset_or_the_relay(
    node: ServedEngine, authority: Authority
) -> None:
    node.call(lambda engine: engine.config_set({"tls-auth-clients-user": "CN"}))
    files = authority.issue("reader")
    refused, reset, again, user = run_with_whoami(node, files, "FLUSHALL", "RESET", "FLUSHALL")
    assert refused == again == "-NOPERM User reader has no permissions to run the 'flushall' command"
    assert (reset, user) == ("+RESET", "reader")
    # A relayed client's TLS session terminates at the node.
    node.call(lambda engine: engine.open_plain_port())
    args = ("AUTH", INTERNAL_USER, "RELAY", "10.0.0.1:5", relay_token(SECRET, "a" * 40))
    with socket.create_connection((HOST, node.port)) as plain:
        plain.sendall(encode(word.encode() for word in args))
        assert plain.recv(100) == b"+OK\r\n"
        assert send_over_tls(plain, files, "FLUSHALL") == [refused]


def test_tls_auth_clients_user_requires_client_certificates_and_a_valid_field(
    node: ServedEngine, tmp_path: Path
) -> None:
    for settings in (
        {"tls-auth-clients-user": "CN", "tls-auth-clients": "no"},
        {"tls-auth-clients-user": "O"},
    ):
        with pytest.raises(EngineError, match=r"tls-auth-clients|must be one of the following: CN, URI, off"):
            node.call(lambda engine, settings=settings: engine.config_set(settings))  # type: ignore[misc]
