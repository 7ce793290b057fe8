"""Re-encodes values in the formats that servers before Redis 7.2 accept."""

import select
import threading
from collections.abc import Sequence
from typing import Self

from pycluster.client import Cluster
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.node._engine import Engine
from pycluster.runtime import clock

HOST = "127.0.0.1"
POLL_INTERVAL_S = 0.1
ENGINE_TURN_BUDGET_US = 10_000


class LegacyReencoder:
    """A blocking context manager that re-encodes DUMP payloads.

    It runs an embedded engine in a thread, because the engine reads all encodings and writes the oldest. The
    engine is protected by a password that only this process knows.
    """

    def __enter__(self) -> Self:
        password = clock.new_secret()
        self._engine = Engine(config={"requirepass": password, "save": ""})
        port = self._engine.listen(HOST, 0)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()
        self._client = Cluster[bytes](HOST, port, password=password)
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._client.close()
        self._stop.set()
        self._thread.join()

    def reencode(self, payloads: Sequence[bytes]) -> list[bytes]:
        """Return the payloads in their oldest encoding. Unrecognized payloads are unchanged. Raises
        ClusterError.
        """
        names = [b"%d" % index for index in range(len(payloads))]
        restore_pipeline, dump_pipeline = (self._client.pipeline(raise_on_error=False) for _ in range(2))
        for name, payload in zip(names, payloads, strict=True):
            restore_pipeline.run(Request((b"RESTORE", name, b"0", payload), name, Access.WRITE))
            dump_pipeline.run(Request((b"DUMP", name), name, Access.READ))
        restore_pipeline.execute()
        replies = dump_pipeline.execute()
        self._client.execute("FLUSHALL", node=self._client.primaries[0])
        return [
            reply if isinstance(reply, bytes) else payload
            for reply, payload in zip(replies, payloads, strict=True)
        ]

    def _serve(self) -> None:
        while not self._stop.is_set():
            if select.select([self._engine], [], [], POLL_INTERVAL_S)[0]:
                self._engine.turn(budget_us=ENGINE_TURN_BUDGET_US)
        self._engine.close()
