"""The applications of `test_application_servers.py`. Requests hold a connection and a lock."""
# mypy: allow-subclassing-any, allow-untyped-decorators

import json
import os
import sys
import uuid
from typing import Any

import tracing_agents  # type: ignore[import-not-found]  # in this file's folder

from pycluster.client import AsyncCluster
from pycluster.client.patterns import AsyncCache, Database

SITE = json.loads(os.environ["TEST_SITE"])
POOL_SIZE, POOL_TIMEOUT_S = 2, 45
urlpatterns: list[object] = []
if SITE["driver"] == "psycopg2":
    sys.modules["psycopg"] = None  # type: ignore[assignment]  # Django would prefer it
traced = tracing_agents.start(SITE["agent"], SITE["driver"]) if SITE["agent"] else lambda one: one


def django_site():
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application

    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": SITE["name"],
        "USER": "postgres",
        "HOST": "127.0.0.1",
        "PORT": SITE["port"],
        "ATOMIC_REQUESTS": True,
        "OPTIONS": {"pool": {"min_size": POOL_SIZE, "timeout": POOL_TIMEOUT_S}}
        if SITE["driver"] == "psycopg"
        else {},
    }
    backend = "pycluster.client.patterns.django.ClusterCache"
    settings.configure(
        LOGGING_CONFIG=None,  # print the errors of requests
        ALLOWED_HOSTS=["127.0.0.1"],
        ROOT_URLCONF=sys.modules[__name__],
        DATABASES={"default": database},
        CACHES={
            "default": {
                "BACKEND": backend,
                "LOCATION": SITE["url"],
                "KEY_PREFIX": SITE["name"],
                "OPTIONS": {"timeout_s": 60, "connect_timeout_s": 60},  # a timeout would fail the request
            }
        },
    )
    application = get_wsgi_application()

    from django.core.cache import cache
    from django.db import models
    from django.http import JsonResponse
    from django.urls import path

    class Order(models.Model):
        user_id = models.IntegerField()
        item = models.TextField()

        class Meta:
            app_label, db_table = "shop", "orders"

    def load(user, caller):
        return [int(Order.objects.get(user_id=user).item), caller]

    db = Database(cache, SITE["name"], max_lag=SITE["lag"])
    functions: dict[str, Any] = {
        "plain": load,
        "cached": cache.cached(600, key="version:{user}", depends=db)(load),
    }

    def page(request, mode, user):
        Order.objects.exists()
        version, loaded_by = functions[mode](user, caller := uuid.uuid4().hex)
        return JsonResponse({"version": version, "is_hit": loaded_by != caller})

    urlpatterns.append(path("<mode>/<int:user>", page))
    return traced(application)


def preloaded_django_site():
    """Use the cache before the server forks, as an `AppConfig.ready()` might."""
    application = django_site()
    from django.core.cache import cache

    cache.get_many([f"flag:{number}" for number in range(20)])
    return application


def fastapi_site():
    import sqlalchemy as sa
    from fastapi import FastAPI
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    url = f"postgresql+psycopg://postgres@127.0.0.1:{SITE['port']}/{SITE['name']}"
    engine = create_async_engine(url, pool_size=POOL_SIZE, max_overflow=0, pool_timeout=POOL_TIMEOUT_S)
    orders = sa.Table("orders", sa.MetaData(), sa.Column("user_id", sa.Integer), sa.Column("item", sa.Text))
    cache, application = AsyncCache(AsyncCluster.from_url(SITE["url"]), prefix=SITE["name"]), FastAPI()

    async def load(session, user, caller):
        return [int(await session.scalar(sa.select(orders.c.item).where(orders.c.user_id == user))), caller]

    db = Database(cache, SITE["name"], max_lag=SITE["lag"])
    functions: dict[str, Any] = {
        "plain": load,
        "cached": cache.cached(600, key="version:{user}", depends=db)(load),
    }

    @application.get("/{mode}/{user}")
    async def page(mode: str, user: int):
        async with AsyncSession(engine) as session:
            if user > 1:  # the other requests take their connection in the loader
                await session.execute(sa.select(orders).limit(1))
            version, loaded_by = await functions[mode](session, user, caller := uuid.uuid4().hex)
        return {"version": version, "is_hit": loaded_by != caller}

    return application


def check_in_process():
    """Check the Django site without a server and without concurrency."""
    django_site()
    from django.db import connection, transaction
    from django.test import RequestFactory
    from django.urls import resolve

    def get():
        with transaction.atomic():
            return json.loads(resolve("/cached/1").func(RequestFactory().get("/"), "cached", 1).content)

    def write():
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute("UPDATE orders SET item = '1'")
            page = get()
            assert (page["version"], page["is_hit"]) == (1, False)

    def check(_environ, _start_response):
        assert any(get()["is_hit"] for _ in range(10))
        assert tracing_agents.takes_part(SITE["agent"], write)
        assert get()["version"] == 1

    traced(check)({}, None)
