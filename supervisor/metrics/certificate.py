"""Tracks the expiry of a host's certificates, their issuers and the trusted CAs."""

from collections.abc import Mapping
from functools import lru_cache

from pycluster.runtime import clock
from pycluster.runtime.certificate_chains import Chains, read_chains
from pycluster.runtime.certificates import CertificateError, TlsFiles


def certificate_seconds_left(settings: Mapping[str, str]) -> dict[str, int]:
    """Return the seconds until the `server` certificate, the `client` certificate and the first `ca` expire.

    A value is 0 if the certificate is expired, unusable or not configured.
    """
    files, now_s = TlsFiles.of(settings), clock.unix_ms() / 1_000
    if files is None or (chains := _read_chains(files, files.stamps)) is None:
        return dict.fromkeys(("server", "client", "ca"), 0)
    kinds = {"server": chains.leaves[:1], "client": chains.leaves[1:], "ca": chains.authorities_in_use(now_s)}
    return {
        kind: max(int(min((each.validity.ends_s for each in certificates), default=0) - now_s), 0)
        for kind, certificates in kinds.items()
    }


@lru_cache(maxsize=1)
def _read_chains(files: TlsFiles, _stamps: object) -> Chains | None:
    """Read the certificates. `_stamps` is part of the cache key, so changed files are read again."""
    try:
        files.examine(between_hosts=False)
        return read_chains(files)
    except CertificateError:
        # `status` and `doctor` report the cause.
        return None
