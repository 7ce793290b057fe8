"""Tracks the expiry of the certificate that nodes present to clients."""

from collections.abc import Mapping
from functools import lru_cache

from pycluster.runtime import clock
from pycluster.runtime.certificates import CertificateError, TlsFiles


def certificate_seconds_left(settings: Mapping[str, str]) -> int:
    """Return the seconds until the certificate expires, or 0 if it is expired, unusable or not configured."""
    files = TlsFiles.of(settings)
    if files is None:
        return 0
    return max(int(_expiry_unix_s(files, files.stamps) - clock.unix_ms() / 1_000), 0)


@lru_cache(maxsize=1)
def _expiry_unix_s(files: TlsFiles, _stamps: object) -> float:
    """Read the expiry time. `_stamps` is part of the cache key, so changed files are read again."""
    try:
        return files.examine(between_hosts=False).ends_s
    except CertificateError:
        # `status` and `doctor` report the cause.
        return 0.0
