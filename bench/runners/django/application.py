"""The measured Django application. It also runs with the client of another commit, so it imports no
benchmark code.
"""

import asyncio
import functools
import json
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.cache import caches
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.cache import cache_page

TTL_S = 3_600
KEYS = [f"user:{number}" for number in range(20)]
VALUE = {"id": 7, "name": "Ada", "roles": ["author", "editor"], "is_active": True, "biography": "b" * 195}
VALUES = dict.fromkeys(KEYS, VALUE)
CALLS_PER_CLOCK_READ = 5


def create() -> Any:
    """Return the WSGI application, with the caches of ``caches.json`` in the working directory."""
    settings.configure(
        CACHES=json.loads(Path("caches.json").read_text()),
        ROOT_URLCONF=__name__,
        ALLOWED_HOSTS=["127.0.0.1"],
        SECRET_KEY=uuid.uuid4().hex,
        DEBUG_PROPAGATE_EXCEPTIONS=True,
    )
    return get_wsgi_application()


def fill(request: HttpRequest) -> JsonResponse:
    """Store the values in each cache. Return the error of each cache whose options the client rejects."""
    rejected = {}
    for alias in settings.CACHES:
        try:
            caches[alias].set_many(VALUES, TTL_S)
        except TypeError as exc:
            if "unknown client argument" not in str(exc):
                raise
            rejected[alias] = str(exc)
    return JsonResponse(rejected)


def page(request: HttpRequest, alias: str) -> HttpResponse:
    """Return a cached page. Each rendering is different, so that the client can detect a miss."""
    return _cached_view(alias)(request)


def lap(request: HttpRequest, alias: str, call: str) -> HttpResponse:
    """Repeat a call for the requested number of seconds, and return its mean time in microseconds."""
    duration_s = float(request.GET["seconds"])
    return HttpResponse(str(_event_loop().run(_time_us(caches[alias], call, duration_s))))


urlpatterns = [path("page/<alias>", page), path("lap/<alias>/<call>", lap), path("fill", fill)]


@functools.cache
def _cached_view(alias: str) -> Any:
    return cache_page(TTL_S, cache=alias)(lambda _request: HttpResponse(uuid.uuid4().hex * 64))


@functools.cache
def _event_loop() -> asyncio.Runner:
    """Return the event loop of all laps, so that the async client keeps its connections, as under ASGI."""
    return asyncio.Runner()


async def _time_us(cache: Any, call: str, duration_s: float) -> float:
    method: Callable[..., Any] = getattr(cache, call)
    args = {"set": ("written", VALUE, TTL_S), "get_many": (KEYS,)}.get(call, (KEYS[0],))
    is_async, result = call == "aget", None
    start, calls = time.monotonic(), 0
    while not calls or time.monotonic() - start < duration_s:
        for _ in range(CALLS_PER_CLOCK_READ):
            result = await method(*args) if is_async else method(*args)
        calls += CALLS_PER_CLOCK_READ
    elapsed_s = time.monotonic() - start
    if (cache.get("written") if call == "set" else result) != (VALUES if call == "get_many" else VALUE):
        raise RuntimeError(f"{call} with {type(cache).__name__} did not store or return the value")
    return elapsed_s / calls * 1e6
