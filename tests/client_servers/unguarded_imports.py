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
        assert cluster.json().get("every:none") is None
        assert cluster.register_script("return 1")(keys=["every:n"]) == 1
        for serializer in ("json", "msgpack"):
            cached = patterns.Cache(cluster, serializer=serializer).cached(600, key="every:visit")(visit)
            assert cached.refresh() == cached() == visit()


def use_django_backend(url):
    import asyncio

    from django.conf import settings

    settings.configure()
    from pycluster.client.patterns.django import ClusterCache

    async def use_async():
        await cache.aset("a", 1)
        async with cache.alock("lock"):
            assert await cache.cached(600, key="async")(load)() == 7
        await cache.aclear()

    async def load():
        return 7

    options = {"timeout_s": 60, "connect_timeout_s": 30, "serializer": "pickle"}
    cache = ClusterCache(url, {"KEY_PREFIX": "every", "OPTIONS": options})
    cache.set("a", "compressible" * 1_000, tags=["tag"])
    assert cache.get("a") == "compressible" * 1_000
    cache.clear()
    assert cache.cached(600, key="blocking")(lambda: 7)() == 7
    asyncio.run(use_async())
    with cache.lock("lock"):
        assert ClusterCache(url, {"OPTIONS": options | {"near_cache": True}}).get("every") is None


if __name__ == "__main__":
    import every_feature  # type: ignore[import-not-found]  # in this script's folder

    sys.meta_path.insert(0, ImportWatcher())
    use_django_backend(every_feature.URLS[0])  # first, while none of its lazy modules is loaded
    every_feature.main()
    use_optional_modules(every_feature.URLS[0])
