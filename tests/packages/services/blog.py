"""A Django blog that caches pages and counts readers in the cache."""

import os
from contextlib import suppress

from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.cache import cache_page
from support.django_settings import configure_django

CACHES = {
    "default": {
        "BACKEND": "pycluster.client.patterns.django.ClusterCache",
        "LOCATION": os.environ["CLUSTER"],
        "KEY_PREFIX": "blog",
        "OPTIONS": {"serializer": "pickle", "ignore_exceptions": True},
    }
}
configure_django()

ARTICLES = {1: "On caches"}


@cache_page(1)  # type: ignore[untyped-decorator]
def article(request: HttpRequest, number: int) -> JsonResponse:
    cache.add("readers", 0)
    with suppress(ValueError):  # the key is missing if the cache recovered after the `add` above
        cache.incr("readers")
    return JsonResponse({"title": ARTICLES[number]})


async def readers(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"readers": await cache.aget("readers", 0)})


urlpatterns = [path("articles/<int:number>", article), path("readers", readers)]
application = get_wsgi_application()
