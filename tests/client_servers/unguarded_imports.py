"""Runs `every_feature.py` and more, and prints each import by a client call that a fork could interrupt.

Usage: unguarded_imports.py native URL...
"""

import sys
import threading
from typing import Any

MODULE_BODY = "<module>"


class ImportWatcher:
    """A finder that finds nothing. Python calls it for each module that is not imported yet."""

    def find_spec(self, name, path=None, target=None):
        frame: Any = sys._getframe()
        while frame is not None and not frame.f_globals.get("__name__", "").startswith("pycluster.client"):
            frame = frame.f_back
        forks = sys.modules.get("pycluster.client.forks")
        if frame is None or threading.get_ident() in getattr(forks, "_blocks", {}).values():
            return
        caller = f"{frame.f_globals['__name__']}.{frame.f_code.co_qualname}"
        while frame is not None:
            if frame.f_code.co_name == MODULE_BODY and frame.f_globals["__name__"] != "__main__":
                return  # part of another import, which is either the application's or reported itself
            frame = frame.f_back
        print(f"{caller} imports {name}")


def use_optional_modules(url):
    import dataclasses
    import datetime

    from pycluster.client import Cluster, patterns

    @dataclasses.dataclass
    class Visit:
        at: datetime.datetime
        text: str

    def visit() -> Visit:
        return Visit(datetime.datetime(2020, 1, 1), "compressible" * 1_000)

    with Cluster(url=url, timeout_s=60, connect_timeout_s=30) as cluster:
        assert cluster.register_script("return 1")(keys=["every:n"]) == 1
        for serializer in ("json", "msgpack"):
            cached = patterns.Cache(cluster, serializer=serializer).cached(600, key="every:visit")(visit)
            assert cached.refresh() == cached() == visit()


if __name__ == "__main__":
    import every_feature  # type: ignore[import-not-found]  # in this script's folder

    sys.meta_path.insert(0, ImportWatcher())
    every_feature.main()
    use_optional_modules(every_feature.URLS[0])
