"""Django and the guide's examples. Django's settings are global, so it runs in other processes."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.cached_reads import ORDERS_SQL
from support.type_checkers import CHECKOUT
from support.waiting import wait_until

TABLES_SQL = """
CREATE SCHEMA "Sales";
CREATE TABLE "Sales"."Places" (id serial PRIMARY KEY, "Code" uuid UNIQUE NOT NULL);
CREATE TABLE cafes (place_ptr_id int PRIMARY KEY, seats int NOT NULL);
ALTER TABLE "Sales"."Places" REPLICA IDENTITY FULL;
ALTER TABLE cafes REPLICA IDENTITY FULL;
CREATE TABLE visits (id int PRIMARY KEY, day date);
CREATE TABLE "Sales".visits (id int PRIMARY KEY, day date);
"""

VIEW_CHECK = """
import sys, django, psycopg
django.setup()
from django.core.management import call_command
call_command("makemigrations", "shop", verbosity=0)
call_command("migrate", verbosity=0)
print("migrated", flush=True)
dsn, insert = input(), input()

from django.core.cache import cache
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from shop.models import db
from support.waiting import wait_until

def is_hit():
    with CaptureQueriesContext(connection) as queries:
        assert Client().get("/orders/7").json() == {"items": []}
    return not queries

cache.set("of another app", {(1, 2)})
wait_until(is_hit, "a cache hit")
with psycopg.connect(dsn) as other:
    other.execute(insert)
wait_until(lambda: Client().get("/orders/7").json() == {"items": ["tea"]}, "the new order")
"""


@pytest.mark.extended
def test_django_cases(database, cache_cluster):
    database.execute(ORDERS_SQL + TABLES_SQL)
    follower = database.follow(
        "orders:id,user_id",
        "Sales.Places:id,Code",
        "cafes:place_ptr_id,seats",
        "public.visits",
        "Sales.visits",
    )
    site = {"name": database.name, "port": database.server.port, "url": cache_cluster.url}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--tb=short", Path(__file__).with_name("django_cases.py")],
        env=os.environ | {"TEST_SITE": json.dumps(site | {"follower": follower.process.pid})},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_guide_leads_from_an_empty_database_to_a_cached_view(database, cache_cluster, tmp_path):
    page = (CHECKOUT / "docs/guides/postgresql.md").read_text()
    page = page.replace("5432/shop", f"5432/{database.name}").replace("5432", str(database.server.port))
    page = re.sub(r'(cache, |"NAME": )"shop"', rf'\1"{database.name}"', page)
    page = page.replace("7000", str(cache_cluster.address[1]))
    settings, models, urls, *programs = re.findall(r"^```python\n(.*?)^```", page, re.M | re.S)
    _create_database, insert, replica_identity = re.findall(r"^```sql\n(.*?)^```", page, re.M | re.S)
    ((dsn, option),) = re.findall(r"^pycluster follow (\S+) (--schema \S+)$", page, re.M)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/models.py").write_text(models)
    (tmp_path / "urls.py").write_text(urls)
    (tmp_path / "settings.py").write_text(
        settings + 'ALLOWED_HOSTS = ["testserver"]\nROOT_URLCONF = "urls"\n'
    )
    with subprocess.Popen(
        [
            sys.executable,
            "-c",
            VIEW_CHECK + "".join(f"exec({one!r}, {{'__name__': 'a'}})\n" for one in programs),
        ],
        cwd=tmp_path,
        env=os.environ | {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": str(CHECKOUT / "tests")},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as site:
        assert site.stdout is not None
        assert site.stdout.readline() == "migrated\n"
        database.follow(args=tuple(option.split()), dsn=dsn)
        site.communicate(f"{dsn}\n{insert}")
    assert site.returncode == 0
    database.execute(replica_identity)
    wait_until(
        lambda: database.followed().get("public.shop_order") == ["id", "user_id"], "the indexed column"
    )
