"""TLS clients against pycluster's server, and against Redis where both must behave the same."""

import os
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.wire import encode
from replication.served_engine import INTERNAL_USER, SECRET, ServedEngine
from replication.servers import Peer, run, start
from support.certificates import Authority
from support.ports import free_port
from support.programs import require_program
from support.waiting import wait_until

from pycluster.bus.plain.relay import relay_token
from pycluster.node._engine import Engine, EngineError

HOST = "127.0.0.1"


@pytest.fixture(scope="module")
def files(authority: Authority) -> dict[str, str]:
    """The certificate files, shared by the server and its clients."""
    return authority.issue("server")


@pytest.fixture(scope="module", params=["ours", "redis"])
def server(
    request: pytest.FixtureRequest, files: dict[str, str], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Peer]:
    """A server with a plaintext port and a TLS-only port."""
    options = {name.replace("-", "_"): path for name, path in files.items()}
    peer = start(request.param, tmp_path_factory.mktemp("server"), tls_port=str(free_port()), **options)
    yield peer
    peer.client.close()
    peer.process.stop()


def tls_client(port: int | str, files: dict[str, str], **options: Any) -> redis.Redis:
    """Return a TLS client that presents a certificate."""
    return redis.Redis(
        port=int(port),
        socket_timeout=30,
        ssl=True,
        ssl_ca_certs=files["tls-ca-cert-file"],
        ssl_certfile=files["tls-cert-file"],
        ssl_keyfile=files["tls-key-file"],
        **options,
    )


def context(files: dict[str, str]) -> ssl.SSLContext:
    """Return an SSL context with a client certificate, for raw sockets."""
    ssl_context = ssl.create_default_context(cafile=files["tls-ca-cert-file"])
    ssl_context.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    return ssl_context


def test_tls_1_2_uses_only_the_configured_ciphers(server: Peer, files: dict[str, str]) -> None:
    def cipher(offered: str) -> str:
        ssl_context = context(files)
        ssl_context.maximum_version = ssl.TLSVersion.TLSv1_2
        ssl_context.set_ciphers(offered)
        plain = socket.create_connection((HOST, int(server.options["tls_port"])))
        with closing(ssl_context.wrap_socket(plain, server_hostname=HOST)) as connection:
            used = connection.cipher()
            return used[0] if used else ""

    with tls_client(server.options["tls_port"], files) as client:
        run(client, "CONFIG", "SET", "tls-ciphers", "ECDHE+AES256:!CHACHA20")
        try:
            assert cipher("ECDHE+AESGCM:ECDHE+CHACHA20").endswith("AES256-GCM-SHA384")
            with pytest.raises(OSError, match=r"(?i)handshake failure"):
                cipher("ECDHE+CHACHA20")
        finally:
            run(client, "CONFIG", "SET", "tls-ciphers", "")


@pytest.mark.extended
def test_large_values_and_pipelines_arrive_intact(server: Peer, files: dict[str, str]) -> None:
    value = os.urandom(3_000_000)
    with tls_client(server.options["tls_port"], files) as client:
        client.set("long", value)
        assert client.get("long") == value
        with client.pipeline(transaction=False) as pipeline:
            for number in range(20_000):
                pipeline.set(f"key:{number % 100}", b"x" * (number % 300))
                pipeline.strlen(f"key:{number % 100}")
            assert pipeline.execute()[1::2] == [number % 300 for number in range(20_000)]
        # These replies overflow the socket buffer before the client starts reading.
        with client.pipeline(transaction=False) as pipeline:
            for _ in range(10):
                pipeline.get("long")
            assert pipeline.execute() == [value] * 10


def test_pubsub_monitor_blocking_commands_and_client_kill_work_over_tls(
    server: Peer, files: dict[str, str]
) -> None:
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(tls_client(server.options["tls_port"], files, decode_responses=True))
            for _ in range(2)
        )
        monitor = stack.enter_context(first.monitor())
        subscriber = stack.enter_context(first.pubsub(ignore_subscribe_messages=True))
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=None) is None
        server.client.publish("news", "y" * 100_000)
        message = subscriber.get_message(timeout=None)
        assert message is not None
        assert message["data"] == "y" * 100_000
        assert any("SUBSCRIBE" in seen["command"] for seen in monitor.listen())
        blocked = second.connection_pool.get_connection()
        blocked.send_command("BLPOP", "list", 0)
        wait_until(lambda: server.client.info("clients")["blocked_clients"] == 1, "BLPOP")
        server.client.rpush("list", "value")
        assert blocked.read_response() == ["list", "value"]
        number = second.client_id()
        assert server.client.client_kill_filter(_id=str(number)) == 1
        assert second.client_id() != number
        blocked.disconnect()


def test_clients_without_a_certificate_or_without_tls_are_rejected(
    server: Peer, files: dict[str, str]
) -> None:
    port = int(server.options["tls_port"])
    anonymous_context = ssl.create_default_context(cafile=files["tls-ca-cert-file"])
    with (
        socket.create_connection((HOST, port)) as plain,
        # With TLS 1.3, the client sees the rejection on its first read.
        anonymous_context.wrap_socket(plain, server_hostname=HOST) as connection,
        pytest.raises(OSError, match="certificate"),
    ):
        connection.recv(1_000)
    if server.kind == "ours":
        # Redis closes the connection without an error reply.
        with socket.create_connection((HOST, port)) as plain:
            plain.sendall(b"PING\r\n")
            assert plain.makefile("rb").read().startswith(b"-ERR this port takes TLS connections only")


def test_redis_cli_speaks_tls(server: Peer, files: dict[str, str]) -> None:
    certificates = ("--cacert", files["tls-ca-cert-file"], "--cert", files["tls-cert-file"])
    args = (require_program("redis-cli"), "-p", server.options["tls_port"], "--tls", *certificates)
    done = subprocess.run(
        (*args, "--key", files["tls-key-file"], "ping"), capture_output=True, text=True, check=True
    )
    assert done.stdout == "PONG\n"


@pytest.fixture
def node(authority: Authority) -> Iterator[ServedEngine]:
    """A cluster node that has its own certificate and does not require client certificates."""
    with ServedEngine("a", **authority.issue("node"), **{"tls-auth-clients": "no"}) as served:
        yield served


def test_cluster_node_port_accepts_tls_and_local_plaintext(node: ServedEngine, files: dict[str, str]) -> None:
    with node.client() as plain, tls_client(node.port, files) as client:
        assert plain.ping()
        assert client.ping()
        settings = plain.config_get("tls-*")
        assert (settings["tls-cluster"], settings["tls-required"]) == ("yes", "yes")


def test_client_gets_all_replies_after_sending_close_notify(
    node: ServedEngine, files: dict[str, str]
) -> None:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context(files).wrap_bio(incoming, outgoing, server_hostname=HOST)
    with socket.create_connection((HOST, node.port)) as plain:
        while True:
            try:
                tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                plain.sendall(outgoing.read())
                incoming.write(plain.recv(65_536))
        tls.write(b"ECHO a\r\n" * 1_000)
        with pytest.raises(ssl.SSLWantReadError):
            tls.unwrap()
        plain.sendall(outgoing.read())
        received = b""
        while data := plain.recv(65_536):
            received += data
    # The records can no longer be decrypted, but they must be at least as large as the replies.
    assert len(received) > 7 * 1_000


def test_commands_after_a_large_value_in_the_same_tls_record_are_executed(
    node: ServedEngine, files: dict[str, str]
) -> None:
    value, pings = b"x" * 100_000, b"PING\r\n" * 2_700
    plain = socket.create_connection((HOST, node.port))
    with context(files).wrap_socket(plain, server_hostname=HOST) as connection:
        connection.sendall(b"*2\r\n$4\r\nECHO\r\n$%d\r\n%b" % (len(value), value[10:]))
        # The record with the end of the value also contains commands, and small records follow it.
        connection.sendall(value[:10] + b"\r\n" + pings)
        for _ in range(300):
            connection.sendall(b"PING\r\n")
        replies = connection.makefile("rb")
        assert replies.readline() == b"$%d\r\n" % len(value)
        assert replies.read(len(value) + 2) == value + b"\r\n"
        assert replies.read(7 * 3_000) == b"+PONG\r\n" * 3_000


def test_relayed_clients_must_use_tls_with_the_node(node: ServedEngine, files: dict[str, str]) -> None:
    node.call(lambda engine: engine.open_plain_port())
    args = ("AUTH", INTERNAL_USER, "RELAY", "10.0.0.1:5", relay_token(SECRET, "a" * 40))
    relay_login = encode(word.encode() for word in args)
    for uses_tls in (True, False):
        with socket.create_connection((HOST, node.port)) as plain:
            plain.sendall(relay_login)
            assert plain.recv(100) == b"+OK\r\n"
            if uses_tls:
                with context(files).wrap_socket(plain, server_hostname=HOST) as client:
                    client.sendall(b"PING\r\n")
                    assert client.recv(100) == b"+PONG\r\n"
            else:
                plain.sendall(b"PING\r\n")
                assert plain.recv(1_000).startswith(b"-ERR this port takes TLS connections only")


def test_stalled_handshakes_do_not_block_other_clients(node: ServedEngine, files: dict[str, str]) -> None:
    with ExitStack() as stack:
        for _ in range(100):
            silent = stack.enter_context(socket.create_connection((HOST, node.port)))
            silent.sendall(b"\x16\x03\x01\x02")
        clients = [stack.enter_context(tls_client(node.port, files)) for _ in range(50)]
        assert all(client.ping() for client in clients)


def test_certificate_reload_keeps_existing_connections(
    node: ServedEngine, authority: Authority, files: dict[str, str]
) -> None:
    def certificate() -> bytes | None:
        plain = socket.create_connection((HOST, node.port))
        with closing(context(files).wrap_socket(plain, server_hostname=HOST)) as connection:
            return connection.getpeercert(binary_form=True)

    with tls_client(node.port, files) as client:
        number, before = client.client_id(), certificate()
        newer = authority.issue("newer")
        run(client, "CONFIG", "SET", *(word for pair in newer.items() for word in pair))
        assert certificate() != before
        assert client.client_id() == number


def test_invalid_tls_settings_are_reported_and_change_nothing(
    node: ServedEngine, authority: Authority, tmp_path: Path
) -> None:
    other, encrypted, empty = authority.issue("other"), tmp_path / "encrypted.key", tmp_path / "empty"
    subprocess.run(
        (
            "openssl",
            "pkcs8",
            "-topk8",
            "-in",
            other["tls-key-file"],
            "-out",
            encrypted,
            "-passout",
            "pass:word",
        ),
        check=True,
    )
    empty.touch()
    own = node.call(lambda engine: engine.config_get("tls-*"))
    wrong = {
        "No such file or directory": {"tls-cert-file": "/nowhere/server.crt"},
        "contains no certificate": {"tls-cert-file": str(empty)},
        "the key does not match the certificate": {"tls-key-file": other["tls-key-file"]},
        "contains no private key": {"tls-key-file": str(empty)},
        "encrypted, but tls-key-file-pass is not set": {"tls-key-file": str(encrypted)},
        "tls-key-file-pass does not decrypt": {"tls-key-file": str(encrypted), "tls-key-file-pass": "w"},
        "tls-ca-cert-file or tls-ca-cert-dir must be specified": {
            "tls-auth-clients": "yes",
            "tls-ca-cert-file": "",
        },
        "Invalid tls-protocols specified": {"tls-protocols": "SSLv3"},
        "Failed to configure ciphersuites": {"tls-ciphersuites": "TLS_NONE"},
    }
    for reason, settings in wrong.items():
        with pytest.raises(EngineError, match=reason):
            node.call(lambda engine, settings=settings: engine.config_set(settings))  # type: ignore[misc]
    assert node.call(lambda engine: engine.config_get("tls-*")) == own
    key = {"tls-key-file": str(encrypted), "tls-key-file-pass": "word"}
    node.call(lambda engine: engine.config_set({"tls-cert-file": other["tls-cert-file"], **key}))


@pytest.mark.parametrize("form", ["version-1", "self-signed"])
def test_certificates_made_with_openssl_defaults_are_trusted(
    authority: Authority, tmp_path: Path, form: str
) -> None:
    key, request, certificate = (str(tmp_path / name) for name in ("server.key", "server.csr", "server.crt"))
    new = ("openssl", "req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-keyout", key)
    commands: list[tuple[str, ...]]
    if form == "self-signed":
        commands, trusted = [(*new, "-x509", "-out", certificate)], certificate
    else:
        signed_by = ("-CA", str(authority.certificate), "-CAkey", str(authority.folder / "ca.key"))
        signing = (
            "openssl",
            "x509",
            "-req",
            "-in",
            request,
            *signed_by,
            "-CAcreateserial",
            "-out",
            certificate,
        )
        commands, trusted = [(*new, "-out", request), signing], str(authority.certificate)
    for command in commands:
        subprocess.run(command, check=True, capture_output=True)
    files = {"tls-cert-file": certificate, "tls-key-file": key, "tls-ca-cert-file": trusted}
    untrusted_files = {**files, "tls-ca-cert-file": str(Authority.make(tmp_path / "other").certificate)}
    for settings, is_trusted in ((files, True), (untrusted_files, False)):
        with ServedEngine("a", **settings) as node, socket.create_connection((HOST, node.port)) as plain:
            link = Engine(config={**settings, "tls-replication": "yes"})
            link.listen(HOST, 0)
            tls = link.connect_tls(HOST)
            plain.sendall(tls.encrypt(b"PING\r\n"))
            reply = b""
            while not reply and tls.problem is None:
                reply, records = tls.decrypt(plain.recv(65_536))
                plain.sendall(records)
            link.close()
        assert (reply == b"+PONG\r\n") == is_trusted


def test_node_with_a_tls_port_but_no_certificate_fails_to_start() -> None:
    with pytest.raises(EngineError, match=r"Failed to configure TLS. No tls-cert-file configured!"):
        Engine(config={"tls-port": "7000", "tls-auth-clients": "no"}).listen(HOST, 0)
