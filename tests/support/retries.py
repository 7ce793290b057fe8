"""A retry policy for redis-py clients whose connection is expected to fail."""

from redis.backoff import NoBackoff
from redis.retry import Retry

NO_RETRY = Retry(NoBackoff(), 0)
"""By default, redis-py retries a refused connection or login ten times, which takes about four seconds."""
