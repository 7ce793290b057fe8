"""Listening on several addresses, some of which may not exist on this host."""

import errno
import logging
import os
from collections.abc import Mapping

import attrs
import pytest

from pycluster.node.process.listening import ListenError, listen


@attrs.define
class FakeEngine:
    """A fake of the engine's listening API. `errnos` maps addresses to the errno with which they fail."""

    errnos: Mapping[str, int] = attrs.field(factory=dict)
    maxclients: int = 10_000
    capacity: int = 10_000
    bound: list[tuple[str, int]] = attrs.field(factory=list)

    def listen(self, host: str, port: int) -> int:
        if host in self.errnos:
            raise OSError(self.errnos[host], os.strerror(self.errnos[host]))
        self.bound.append((host, port or 7000))
        self.maxclients = min(self.maxclients, self.capacity)
        return port or 7000

    def config_get(self, name: str) -> dict[str, str]:
        return {name: str(self.maxclients)}


def test_all_addresses_get_the_same_port() -> None:
    engine = FakeEngine()
    assert listen(engine, "127.0.0.1 -::1", 0) == 7000  # type: ignore[arg-type]
    assert engine.bound == [("127.0.0.1", 7000), ("::1", 7000)]


def test_optional_bind_address_may_be_unavailable_but_not_in_use() -> None:
    engine = FakeEngine({"::1": errno.EADDRNOTAVAIL})
    listen(engine, "127.0.0.1 -::1", 7000)  # type: ignore[arg-type]
    assert engine.bound == [("127.0.0.1", 7000)]
    with pytest.raises(ListenError, match="port 7000 is in use"):
        listen(FakeEngine({"::1": errno.EADDRINUSE}), "127.0.0.1 -::1", 7000)  # type: ignore[arg-type]


@pytest.mark.parametrize("bind", ["127.0.0.1 ::1", "-::1"])
def test_required_or_sole_address_must_be_available(bind: str) -> None:
    with pytest.raises(ListenError, match="::1: Cannot assign requested address"):
        listen(FakeEngine({"::1": errno.EADDRNOTAVAIL}), bind, 7000)  # type: ignore[arg-type]


def test_reduced_maxclients_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        listen(FakeEngine(), "127.0.0.1", 7000)  # type: ignore[arg-type]
        assert not caplog.records
        listen(FakeEngine(capacity=896), "127.0.0.1", 7000)  # type: ignore[arg-type]
    assert "896 from 10000" in caplog.text
