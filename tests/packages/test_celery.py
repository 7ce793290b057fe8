"""Celery with Redis as the broker and the result backend."""

import pytest
from celery import Celery, chord, group
from celery.contrib.testing.worker import start_worker


@pytest.fixture
def app(url):
    app = Celery("shop", broker=url, backend=url)
    app.conf.update(
        task_acks_late=True, worker_prefetch_multiplier=1, broker_connection_retry_on_startup=True
    )
    yield app
    app.close()


def test_celery_runs_tasks_chords_and_retries(app):
    attempts = []  # shared tasks would persist from the previous parametrized run

    @app.task(shared=False)
    def add(first, second):
        return first + second

    @app.task(shared=False)
    def total(numbers):
        return sum(numbers)

    @app.task(shared=False, bind=True, max_retries=3)
    def flaky(self):
        attempts.append(1)
        if len(attempts) < 2:
            raise self.retry(countdown=0)
        return "done"

    with start_worker(app, perform_ping_check=False, pool="threads", concurrency=2, shutdown_timeout=30):
        assert add.delay(1, 2).get(timeout=60) == 3
        assert group(add.s(number, 1) for number in range(5))().get(timeout=60) == [1, 2, 3, 4, 5]
        assert chord(add.s(number, number) for number in range(10))(total.s()).get(timeout=60) == 90
        assert flaky.delay().get(timeout=60) == "done"
        assert add.apply_async((3, 4), countdown=0.1).get(timeout=60) == 7


def test_queue_can_be_inspected_and_purged(url):
    with Celery("shop", broker=url, backend=url) as app, app.connection_for_write() as connection:
        app.send_task("nobody.does.this")
        queue = connection.default_channel.queue_declare("celery", passive=True)
        assert queue.message_count == 1
        assert app.control.purge() == 1
