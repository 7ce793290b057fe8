"""The measured Django application. It also runs with the client of another commit, so it imports no
benchmark code.
"""

import asyncio
import functools
import gc
import json
import random
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.cache import caches
from django.core.cache.backends.locmem import LocMemCache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.cache import cache_page

TTL_S = 3_600
KEYS = [f"user:{number}" for number in range(20)]
VALUE = {"id": 7, "name": "Ada", "roles": ["author", "editor"], "is_active": True, "biography": "b" * 195}
PAGE = "".join(
    f'<li class="product"><a href="/products/{number}">Product {number:x}</a> costs {number % 997}</li>\n'
    for number in random.Random(0).sample(range(10**7), 1_000)
)[:50_000]
VALUES = {"dict": VALUE, "page": PAGE, "number": 1_000}


def create() -> Any:
    """Return the WSGI application, with the caches of ``caches.json`` in the working directory."""
    _configure()
    return get_wsgi_application()


def create_asgi() -> Any:
    """Return the same application for an ASGI server."""
    _configure()
    return get_asgi_application()


def fill(request: HttpRequest) -> JsonResponse:
    """Store the values in each cache. Return the error of each cache whose options the client rejects."""
    rejected = {}
    for alias in settings.CACHES:
        try:
            caches[alias].set_many(dict.fromkeys(KEYS, VALUE), TTL_S)
        except TypeError as exc:
            if "unknown client argument" not in str(exc):
                raise
            rejected[alias] = str(exc)
    return JsonResponse(rejected)


def page(request: HttpRequest, alias: str) -> HttpResponse:
    """Return a cached page. Each rendering is different, so that the client can detect a miss."""
    return _cached_view(alias)(request)


def lap(request: HttpRequest, alias: str) -> JsonResponse:
    """Repeat a call on different keys, and return its mean times. `Site.lap` describes the parameters."""
    call = SimpleNamespace(**json.loads(request.GET["call"]))
    workers = [_Worker(_backend(alias, index), call, index) for index in range(call.threads)]

    def run(part: slice) -> None:
        if call.threads == 1:
            workers[0].run(part)
            return
        for future in [_thread(index).submit(each.run, part) for index, each in enumerate(workers)]:
            future.result()

    async def run_async() -> JsonResponse:
        await workers[0].run_async(lead_in)
        await asyncio.sleep(call.pause_s)
        stop = _start_timer(call.count)
        await workers[0].run_async(measured)
        return stop()

    lead_in, measured = slice(call.lead_in), slice(call.lead_in, None)
    if call.is_async:
        times = _event_loop().run(run_async())
    else:
        run(lead_in)
        if call.pause_s:
            time.sleep(call.pause_s)
        stop = _start_timer(call.count * call.threads)
        run(measured)
        times = stop()
    workers[-1].verify()
    return times


def tasks(request: HttpRequest, alias: str, count: int) -> JsonResponse:
    """Run the calls of `mixed` in concurrent tasks, each with a new backend, and return the mean times."""

    async def serve(number: int) -> None:
        cache = caches.create_connection(alias)
        await _mixed_calls(cache, number)
        cache.close()

    async def serve_all() -> JsonResponse:
        stop = _start_timer(count)
        await asyncio.gather(*map(serve, range(count)))
        return stop()

    return _event_loop().run(serve_all())


async def mixed(request: HttpRequest, alias: str, number: int) -> HttpResponse:
    """Make six different cache calls."""
    await _mixed_calls(caches[alias], number)
    return HttpResponse(status=204)


def collect(request: HttpRequest) -> HttpResponse:
    """Collect garbage, so that the next backend does not pay for the connections of the previous one."""
    gc.collect()
    return HttpResponse()


def cpu(request: HttpRequest) -> HttpResponse:
    """Return the worker's CPU time in seconds."""
    return HttpResponse(str(time.process_time()))


urlpatterns = [
    path("page/<alias>", page),
    path("lap/<alias>", lap),
    path("tasks/<alias>/<int:count>", tasks),
    path("mixed/<alias>/<int:number>", mixed),
    path("collect", collect),
    path("cpu", cpu),
    path("fill", fill),
]


class _Worker:
    """The calls of one thread in one lap. The constructor prepares their keys."""

    def __init__(self, cache: Any, call: SimpleNamespace, index: int) -> None:
        self._cache, self._call = cache, call
        self._method = getattr(cache, f"a{call.method}" if call.is_async else call.method)
        prefix = f"{call.method}:{call.stored}:{index}"
        self._keys = [
            [f"{prefix}:{number}:{each}" for each in range(call.key_count)]
            for number in range(call.lead_in + call.count)
        ]
        self._args = [self._make_args(keys) for keys in self._keys]
        self._result: Any = None
        # Rewriting the keys would invalidate the near cache.
        if not (call.is_repeatable and cache.has_key(self._keys[-1][-1])):
            self._prepare(cache, [key for keys in self._keys for key in keys])

    def run(self, part: slice) -> None:
        for args in self._args[part]:
            self._result = self._method(*args)

    async def run_async(self, part: slice) -> None:
        for args in self._args[part]:
            self._result = await self._method(*args)

    def verify(self) -> None:
        """Compare the result and the effect of the last call with those of `LocMemCache`."""
        model, keys = LocMemCache("model", {}), self._keys[-1]
        model.clear()
        self._prepare(model, keys)
        expected = getattr(model, self._call.method)(*self._args[-1])
        if expected not in (None, self._result) or self._cache.get_many(keys) != model.get_many(keys):
            raise RuntimeError(f"{self._call.method} with {type(self._cache).__name__} had a wrong result")

    def _prepare(self, cache: Any, keys: list[str]) -> None:
        if self._call.stored:
            cache.set_many(dict.fromkeys(keys, VALUES[self._call.stored]), TTL_S)
        else:
            cache.delete_many(keys)

    def _make_args(self, keys: list[str]) -> tuple[Any, ...]:
        match self._call.method:
            case "clear":
                return ()
            case "get_many" | "delete_many":
                return (keys,)
            case "set_many":
                return (dict.fromkeys(keys, VALUES[self._call.written]), TTL_S)
            case "touch":
                return (keys[0], TTL_S)
        return (keys[0], VALUES[self._call.written], TTL_S) if self._call.written else (keys[0],)


async def _mixed_calls(cache: Any, number: int) -> None:
    session = f"session:{number}"
    user = await cache.aget(KEYS[number % len(KEYS)])
    friends = await cache.aget_many(KEYS[:5])
    await cache.aset(session, VALUE, TTL_S)
    results = (await cache.aget(session), await cache.atouch(session, TTL_S), await cache.adelete(session))
    if (user, len(friends), *results) != (VALUE, 5, VALUE, True, True):
        raise RuntimeError(f"the mixed calls with {type(cache).__name__} had a wrong result")


def _start_timer(count: int) -> Callable[[], JsonResponse]:
    """Return a function that reports the elapsed time and the process's CPU time, divided by ``count``."""
    cpu_start_s, start_s = time.process_time(), time.perf_counter()

    def stop() -> JsonResponse:
        elapsed_s, cpu_s = time.perf_counter() - start_s, time.process_time() - cpu_start_s
        return JsonResponse({"elapsed_us": elapsed_s / count * 1e6, "cpu_us": cpu_s / count * 1e6})

    return stop


def _configure() -> None:
    settings.configure(
        CACHES=json.loads(Path("caches.json").read_text()),
        ROOT_URLCONF=__name__,
        ALLOWED_HOSTS=["127.0.0.1"],
        SECRET_KEY=uuid.uuid4().hex,
        DEBUG_PROPAGATE_EXCEPTIONS=True,
    )


@functools.cache
def _backend(alias: str, _thread_index: int) -> Any:
    """Return the backend of a thread. Django also creates one for each thread."""
    return caches.create_connection(alias)


@functools.cache
def _thread(_index: int) -> ThreadPoolExecutor:
    return ThreadPoolExecutor(1)


@functools.cache
def _cached_view(alias: str) -> Any:
    return cache_page(TTL_S, cache=alias)(lambda _request: HttpResponse(uuid.uuid4().hex * 64))


@functools.cache
def _event_loop() -> asyncio.Runner:
    """Return the event loop of all laps, so that the async client keeps its connections, as under ASGI."""
    return asyncio.Runner()
