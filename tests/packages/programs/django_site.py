"""Uses Django's sessions or cacheops. It is a process of its own, because Django's settings are global.

Usage: django_site.py sessions|cacheops URL

Each line on standard input starts one round, whose number is printed when the round is complete.
"""

import sys

import django
from django.apps import apps
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.db import connection
from django.test.utils import CaptureQueriesContext


def sessions(number):
    session = SessionStore()
    session["round"] = number
    session.save()
    anonymous_key = session.session_key
    session.cycle_key()
    key = session.session_key
    assert (SessionStore(key).get("round"), session.exists(anonymous_key)) == (number, False)
    session.flush()
    assert not session.exists(key)


def cacheops(number):
    groups = apps.get_model("auth.Group").objects
    groups.create(name=str(number))
    with CaptureQueriesContext(connection) as queries:
        assert [groups.count(), groups.count()] == [number, number]
    assert len(queries) == 1


def main(name, url):
    settings.configure(
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"]
        if name == "cacheops"
        else [],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}},
        CACHEOPS_REDIS=url,
        CACHEOPS={"auth.group": {"ops": "all", "timeout": 600}},
        SECRET_KEY="test",
    )
    django.setup()
    if name == "cacheops":
        with connection.schema_editor() as editor:
            editor.create_model(apps.get_model("auth.Group"))
    for number, _line in enumerate(sys.stdin, 1):
        {"sessions": sessions, "cacheops": cacheops}[name](number)
        print(number, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
