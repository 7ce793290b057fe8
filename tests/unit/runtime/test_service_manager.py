"""Notifications to the service manager (`sd_notify`)."""

import logging
import socket
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.service_manager import notify_ready


def test_notify_ready_sends_ready_message(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        notify_ready()
        assert manager.recv(100) == b"READY=1"


def test_unreachable_notify_socket_only_logs_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", f"@{tmp_path}")
    with caplog.at_level(logging.WARNING):
        notify_ready()
    assert "Connection refused" in caplog.text
