"""The production checklist's setup, which a multi-host test gets unless it has the marker `without`."""

import functools
import socket
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import attrs
import pytest
import redis

from pycluster.chaos.namespaces import Machine

PASSWORD = "the-first-password-of-this-cluster"
APPLICATION_LOGIN = {"username": "application", "password": "the-password-of-the-application"}
APPLICATION_RULES = "{username} on >{password} ~* &* +@all -@dangerous".format(**APPLICATION_LOGIN)


@attrs.define
class Setup:
    """The security of one test's cluster. A test that changes the security must update the attributes.

    Attributes:
        client_machine: The machine from which clients connect. It runs no host.
        has_tls: Whether clients must use TLS.
        password: The password of the default user, which administers the cluster.
        has_user: Whether applications have their own user, without `@dangerous`.
    """

    client_machine: Machine
    has_tls: bool = True
    password: str | None = PASSWORD
    has_user: bool = True

    @classmethod
    def for_test(cls, test: pytest.Item, client_machine: Machine) -> Self:
        """Return the setup without the parts that the markers of `test` name."""
        omitted: set[str] = set()
        for marker in test.iter_markers("without"):
            assert marker.kwargs.get("reason"), "the marker `without` needs a reason"
            omitted.update(marker.args)
        assert omitted <= {"tls", "password", "user"}, omitted
        password = None if "password" in omitted else PASSWORD
        return cls(client_machine, "tls" not in omitted, password, "user" not in omitted)

    def missing_options(self, args: Sequence[str]) -> list[str]:
        """Return the options that `args` of a new cluster lack. They may have a certificate or password."""
        options = ["--user", APPLICATION_RULES] if self.has_user else []
        if self.has_tls and not any(each.startswith("--tls-cert-file") for each in args):
            options.append("--tls")
        if self.password and not any(each.startswith("--requirepass") for each in args):
            options += ["--requirepass", self.password]
        if not self.password and "--protected-mode" not in args:
            options += ["--protected-mode", "no"]
        return options

    def login(self, *, is_admin: bool = False) -> dict[str, Any]:
        """Return the client arguments that authenticate an application or an administrator."""
        return dict(APPLICATION_LOGIN) if self.has_user and not is_admin else {"password": self.password}


def client_context(settings: Mapping[str, str], *, is_generated: bool, is_relayed: bool) -> ssl.SSLContext:
    """Return a shared context for the clients of a host with these TLS settings.

    Only generated certificates name their host, and a relay may present the certificate of another host.
    With other certificates, the host requires one from its clients too.
    """
    files = None if is_generated else (settings["tls-cert-file"], settings["tls-key-file"])
    authority = Path(settings["tls-ca-cert-file"]).read_text()
    return _context(authority, files, checks_name=is_generated and not is_relayed)


@functools.cache
def _context(authority: str, files: tuple[str, str] | None, *, checks_name: bool) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=authority)
    context.check_hostname = checks_name
    if files:
        context.load_cert_chain(*files)
    return context


def connection_class(machine: Machine, context: ssl.SSLContext | None) -> type[redis.Connection]:
    """Return a class of redis-py connections that connect, and reconnect, from `machine`."""

    class MachineConnection(redis.Connection):
        def _connect(self) -> socket.socket:
            plain: socket.socket = machine.run(super()._connect)
            return context.wrap_socket(plain, server_hostname=self.host) if context else plain

    return MachineConnection
