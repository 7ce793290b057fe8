"""Configures Django for the tests that use it in the pytest process, which can happen only once."""

import django
from django.conf import settings


def configure_django() -> None:
    """Apply the settings that all those tests share, unless another test file has applied them."""
    if not settings.configured:
        settings.configure(USE_TZ=True, ALLOWED_HOSTS=["testserver"])
        django.setup()
