"""Tries every port of a host as a client on another machine, or as another system user of the host."""

import base64
import os
import socket
import ssl
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import attrs
from support.waiting import WAIT_TIMEOUT_S

from pycluster.chaos.namespaces import Machine
from pycluster.runtime.sockets.client_sockets import socket_path
from pycluster.supervisor.configuration.cluster_config import ClusterConfig

NOBODY = 65_534
SERVED, REFUSED, NEEDS_LOGIN = "served", "refused by protected mode", "needs a login"
_LISTEN_STATE = "0A"
_BINARY_GET = struct.pack("!BBHBBHI12x", 0x80, 0, 3, 0, 0, 0, 3) + b"key"
_BINARY_QUIT = struct.pack("!BB22x", 0x80, 7)


@attrs.frozen
class Visitor:
    """A client of the host at `address`, which runs on `machine` as the system user `uid`."""

    machine: Machine
    address: str
    uid: int = 0
    context: ssl.SSLContext | None = None
    login: tuple[str, str] | None = None

    def outcomes(self, config: ClusterConfig, directory: Path | None = None) -> dict[str, str]:
        """Return the outcome at each port. With `directory`, try that cluster's Unix sockets instead."""
        found = {}
        for port, protocol in client_ports(config).items():
            if not (directory and protocol == "http"):
                for name, request in self._requests(protocol).items():
                    reply = self.exchange(socket_path(directory, port) if directory else port, request)
                    found[f"{name} at {port}"] = _classify(reply)
        return found

    def expect(self, outcome: str, config: ClusterConfig, directory: Path | None = None) -> None:
        """Check that every port has the same outcome."""
        found = self.outcomes(config, directory)
        assert found == dict.fromkeys(found, outcome)

    def exchange(self, port: int | Path, request: bytes) -> bytes:
        """Send a request, and return everything that arrives until the connection closes."""
        reply = b""
        with self.connect(port) as link, suppress(ConnectionResetError, ssl.SSLError):
            link.sendall(request)
            while chunk := link.recv(65_536):
                reply += chunk
        return reply

    def connect(self, port: int | Path) -> socket.socket:
        """Connect to a TCP port or a Unix socket."""
        with self.machine.in_namespace(), _as_user(self.uid):
            link = socket.socket(socket.AF_UNIX if isinstance(port, Path) else socket.AF_INET)
            link.settimeout(WAIT_TIMEOUT_S)
            link.connect(str(port) if isinstance(port, Path) else (self.address, port))
        return self.context.wrap_socket(link, server_hostname=self.address) if self.context else link

    def _requests(self, protocol: str) -> dict[str, bytes]:
        words = " ".join(self.login or ())
        if protocol == "http":
            token = base64.b64encode(":".join(self.login or ()).encode()).decode()
            header = f"Authorization: Basic {token}\r\n" if words else ""
            return {
                "HTTP": f"GET / HTTP/1.1\r\nHost: localhost\r\n{header}Connection: close\r\n\r\n".encode()
            }
        if protocol == "memcached":
            login = f"set login 0 0 {len(words)}\r\n{words}\r\n" if words else ""
            text = {"memcached text": f"{login}set key 0 0 6\r\nmarker\r\nget key\r\nquit\r\n".encode()}
            # Before a login, `quit` is refused too. An overlong line then closes the connection.
            text["memcached text"] += b"x" * 20_000
            return text if words else {**text, "memcached binary": _BINARY_GET + _BINARY_QUIT}
        auth, hello = (f"AUTH {words}\r\n", f"HELLO 3 AUTH {words}\r\n") if words else ("", "HELLO 3\r\n")
        prefixes = {"RESP2": auth, "RESP3": hello, "RESET": f"RESET\r\n{auth}"}
        return {name: f"{prefix}ECHO marker\r\nQUIT\r\n".encode() for name, prefix in prefixes.items()}


def client_ports(config: ClusterConfig) -> dict[int, str]:
    """Return the protocol of each port of a host, except the bus port."""
    ports = dict.fromkeys((plan.port for plan in config.active_nodes), "resp")
    ports |= {each.number: "memcached" if "memcached" in each.kind else "resp" for each in config.open_ports}
    return ports | {port: "http" for port in (config.metrics_port, config.console_port) if port}


def listening_ports(machine: Machine) -> set[int]:
    """Return the TCP ports on which any process of the machine listens."""
    with machine.in_namespace():
        tables = [path.read_text() for path in Path("/proc/thread-self/net").glob("tcp*")]
    rows = (line.split() for table in tables for line in table.splitlines()[1:])
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == _LISTEN_STATE}


def _classify(reply: bytes) -> str:
    # A binary response has its status in the bytes 6 and 7: 0 for a hit, and 1 for a miss.
    is_binary_result = reply.startswith(b"\x81") and reply[6:8] in (b"\0\0", b"\0\1")
    if b"\r\nmarker\r\n" in reply or reply.startswith(b"HTTP/1.1 200") or is_binary_result:
        return SERVED
    if b"--protected-mode no" in reply and b"--requirepass" in reply:
        return REFUSED
    if any(each in reply for each in (b"NOAUTH", b"unauthenticated", b"Auth failure", b"HTTP/1.1 401")):
        return NEEDS_LOGIN
    return repr(reply[:200])


@contextmanager
def _as_user(uid: int) -> Iterator[None]:
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
