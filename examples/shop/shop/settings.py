"""The settings of Django and Celery. The `run` script sets the environment variables."""

import os
from pathlib import Path

REDIS_PORT = int(os.environ["SHOP_PORT"]) + 2
NODE_PORTS = [int(os.environ["SHOP_PORT"]) + offset for offset in (10, 11, 12)]

# The backend spreads pages and sessions over all shards, which evict keys when memory is full.
CACHES = {
    "default": {
        "BACKEND": "pycluster.client.patterns.django.ClusterCache",
        "LOCATION": [f"redis://127.0.0.1:{port}" for port in NODE_PORTS],
        "OPTIONS": {"serializer": "pickle"},
    }
}
SESSION_ENGINE = "django.contrib.sessions.backends.cache"

# The Redis port behaves like one Redis server, and never evicts a job.
CELERY_BROKER_URL = f"redis://127.0.0.1:{REDIS_PORT}"
CELERY_TASK_ACKS_LATE = True

DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": Path(os.environ["SHOP_DATA"], "shop.sqlite3")}
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY = "for local use only"
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
TIME_ZONE = "UTC"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "loggers": {"django.request": {"handlers": ["console"], "level": "ERROR"}},
}
