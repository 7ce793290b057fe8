"""Renews the host's auto-generated TLS certificate when it nears expiry or the host's addresses change."""

import logging
from pathlib import Path

import trio

from pycluster.runtime import clock
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.own_certificate import OwnCertificate
from pycluster.runtime.own_tls_files import FOLDER_NAME

log = logging.getLogger(__name__)

CHECK_INTERVAL_S = 10.0


async def keep_new(directory: Path, secret: str, names: tuple[str, ...]) -> None:
    """Periodically refresh the certificate in the cluster directory, until cancelled.

    The nodes and the bus detect the new certificate files on their own.
    """
    certificate = OwnCertificate(folder=directory / FOLDER_NAME, secret=secret, names=names)
    limited_log = LimitedLog(log)
    while True:
        try:
            if await trio.to_thread.run_sync(certificate.refresh, clock.unix_ms()):
                log.info("renewed this host's TLS certificate")
        except OSError as exc:
            # Not fatal: the current certificate is valid for another year.
            limited_log.warning("cannot renew the certificate: %s", exc)
        await trio.sleep(CHECK_INTERVAL_S)
