"""A small Django and Celery application that uses pycluster for its cache, sessions and job queue."""
