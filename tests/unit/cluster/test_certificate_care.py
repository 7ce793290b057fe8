"""The bus renews the certificate that its host generates."""

from pathlib import Path

import trio
from support.waiting import wait_until

from pycluster.bus.certificate_care import keep_new


async def test_missing_certificate_files_are_regenerated(tmp_path: Path) -> None:
    with trio.fail_after(60):
        async with trio.open_nursery() as tasks:
            tasks.start_soon(keep_new, tmp_path, "0123456789abcdef", ("one",))
            await trio.to_thread.run_sync(
                wait_until, (tmp_path / "tls" / "host.crt").exists, "the certificate"
            )
            tasks.cancel_scope.cancel()
