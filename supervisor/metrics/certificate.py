"""Tracks the expiry of a host's certificates, their issuers and the trusted CAs."""

from collections.abc import Mapping, Sequence
from functools import lru_cache

from pycluster.runtime import clock
from pycluster.runtime.certificate_chains import Certificate, Chains, read_chains
from pycluster.runtime.certificates import TlsFiles

REREAD_INTERVAL_S = 60
"""A change of permissions, or of a file inside the CA directory, does not show in `TlsFiles.stamps`."""


def certificate_seconds_left(settings: Mapping[str, str]) -> dict[str, int]:
    """Return the seconds until the `server` certificate, the `client` certificate and the first `ca` expire.

    A value is 0 if the certificate is expired, unreadable or not configured. `status` reports the cause.
    """
    files, now_s = TlsFiles.of(settings), clock.unix_ms() / 1_000
    if files is None:
        return dict.fromkeys(("server", "client", "ca"), 0)
    chains = _read_chains(files, (files.stamps, now_s // REREAD_INTERVAL_S))
    kinds: dict[str, Sequence[Certificate | None]] = {
        "server": [chains.server],
        "client": [chains.client],
        "ca": chains.authorities_in_use(now_s),
    }
    return {
        kind: max(int(min((each.validity.ends_s for each in certificates if each), default=0) - now_s), 0)
        for kind, certificates in kinds.items()
    }


@lru_cache(maxsize=1)
def _read_chains(files: TlsFiles, _stamps: object) -> Chains:
    """Read the certificates. `_stamps` is part of the cache key, so changed files are read again."""
    return read_chains(files)
