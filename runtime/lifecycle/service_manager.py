"""Sends systemd's readiness notification for services of ``Type=notify``."""

import logging
import os
import socket

log = logging.getLogger(__name__)


def notify_ready() -> None:
    """Send ``READY=1`` to the service manager. Does nothing if NOTIFY_SOCKET is not set."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        try:
            # A leading "@" denotes an abstract socket, whose address starts with a NUL byte.
            manager.sendto(b"READY=1", address.replace("@", "\0", 1) if address[0] == "@" else address)
        except OSError as exc:
            log.warning("cannot notify the service manager: %s", exc.strerror)
