"""Only one `up` at a time can change a cluster."""

import threading
from pathlib import Path

from pycluster.supervisor.directory.change_lock import change_lock
from pycluster.supervisor.directory.layout import ClusterDirectory


def test_concurrent_change_waits_for_the_lock_and_reports_it(tmp_path: Path) -> None:
    directory, order, waits = ClusterDirectory(tmp_path), list[str](), threading.Event()

    def change() -> None:
        with change_lock(directory, waits.set):
            order.append("second")

    second = threading.Thread(target=change)
    with change_lock(directory, lambda: order.append("unexpected wait")):
        second.start()
        waits.wait()
        order.append("first")
    second.join()
    assert order == ["first", "second"]
