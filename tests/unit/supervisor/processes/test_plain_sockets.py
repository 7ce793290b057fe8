"""The shared sockets of ports: when they listen, and the permissions of their Unix sockets."""

import os
import socket
import stat
from contextlib import closing
from pathlib import Path

import attrs
import pytest
from unit.supervisor.planning import planned_config

from pycluster.runtime.sockets.client_sockets import remove_stale_sockets, socket_path
from pycluster.runtime.sockets.listeners import start_listening
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.processes import plain_sockets
from pycluster.supervisor.processes.plain_sockets import PlainSockets


@pytest.mark.parametrize("is_multi_host", [False, True])
def test_proxy_port_refuses_clients_before_the_proxy_starts_only_with_other_hosts(
    is_multi_host: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plain_sockets, "has_other_hosts", lambda _directory: is_multi_host)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    config = attrs.evolve(UpOptions(nodes=1, replicas=0).new_config(), ports={port: Port(port, "cache")})

    def can_connect() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    with closing(PlainSockets()) as sockets:
        sockets.open(ClusterDirectory(tmp_path), config)
        assert can_connect() != is_multi_host
        with socket.socket(fileno=os.dup(sockets.descriptors([port])[0])) as held_by_proxy:
            start_listening(held_by_proxy)
            assert can_connect()
            for _ in range(2):
                sockets.refuse_proxy_clients()
                assert not can_connect()
    remove_stale_sockets(tmp_path)


def test_listening_socket_picks_up_changed_mode_and_group(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    config = attrs.evolve(UpOptions(nodes=1, replicas=0).new_config(), ports={port: Port(port, "plain")})
    own = os.getegid()
    other = max([own, *os.getgroups()]) if os.geteuid() else own + 1
    with closing(PlainSockets()) as sockets:

        def access(**settings: str) -> tuple[int, int]:
            sockets.open(ClusterDirectory(tmp_path), config.with_settings(settings))
            found = socket_path(tmp_path, port).stat()
            return stat.S_IMODE(found.st_mode), found.st_gid

        assert access() == (0o777, own)
        assert access(unixsocketperm="770", unixsocketgroup=str(other)) == (0o770, other)
        assert access(unixsocketperm="700", unixsocketgroup="gone-since") == (0o700, other)
        assert access() == (0o777, own)
    remove_stale_sockets(tmp_path)


@pytest.mark.parametrize(
    ("group", "problem"),
    [("no-such-group", "does not exist"), ("9" * 12, "does not exist"), ("54321", "not a member")],
)
def test_unusable_socket_group_is_input_error(
    group: str, problem: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    with pytest.raises(InputError, match=problem):
        planned_config(UpOptions(settings={"unixsocketgroup": group}), UpOptions().new_config())
