"""Tracks the expiry of the certificate that nodes present to clients."""

from collections.abc import Mapping

import attrs

from pycluster.runtime import clock
from pycluster.runtime.certificates import CertificateError, TlsFiles


@attrs.define
class CertificateWatch:
    """Caches the certificate's expiry time, and rereads the files only when they change."""

    _known: tuple[object, float] | None = None

    def seconds_left(self, settings: Mapping[str, str]) -> int:
        """Return the seconds until the certificate expires, or 0 if it is expired, unusable or not
        configured.
        """
        files = TlsFiles.of(settings)
        if files is None:
            return 0
        facts = (files, files.stamps)
        if self._known is None or self._known[0] != facts:
            try:
                ends_s = files.examine(between_hosts=False).ends_s
            except CertificateError:
                # `status` and `doctor` report the cause.
                ends_s = 0.0
            self._known = (facts, ends_s)
        return max(int(self._known[1] - clock.unix_ms() / 1_000), 0)
