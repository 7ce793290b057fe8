"""Tracks the expiry of the certificate that nodes present to clients."""

from collections.abc import Mapping

import attrs

from pycluster.runtime import clock
from pycluster.runtime.certificates import CertificateError, TlsFiles


@attrs.define
class CertificateExpiry:
    """Caches the certificate's expiry time, and rereads the files only when they change."""

    _cached: tuple[object, float] | None = None

    def seconds_left(self, settings: Mapping[str, str]) -> int:
        """Return the seconds until the certificate expires, or 0 if it is expired, unusable or not
        configured.
        """
        files = TlsFiles.of(settings)
        if files is None:
            return 0
        cache_key = (files, files.stamps)
        if self._cached is None or self._cached[0] != cache_key:
            try:
                expires_s = files.examine(between_hosts=False).ends_s
            except CertificateError:
                # `status` and `doctor` report the cause.
                expires_s = 0.0
            self._cached = (cache_key, expires_s)
        return max(int(self._cached[1] - clock.unix_ms() / 1_000), 0)
