"""Celery's result backend and the pub/sub layer of Django Channels work at a cache port. Chords fail."""

import asyncio
from contextlib import contextmanager

import pytest
import redis
from celery import Celery, chain, chord, group
from celery.contrib.testing.worker import start_worker
from channels_redis.pubsub import RedisPubSubChannelLayer
from proxy.clusters import connect
from support.waiting import WAIT_TIMEOUT_S


@contextmanager
def celery_app(cache_port, key_prefix=""):
    """Yield an application with a broker in memory, and its tasks `add` and `total`."""
    cache_port.cluster.flush()
    with Celery("shop", broker="memory://", backend=cache_port.bare_url) as app:
        app.conf.broker_transport_options = {"polling_interval": 0.01}
        app.conf.result_backend_transport_options = {"global_keyprefix": key_prefix}

        @app.task(shared=False)
        def add(first, second):
            return first + second

        @app.task(shared=False)
        def total(numbers):
            return sum(numbers)

        yield app, add, total
        app.control.purge()


def running_worker(app):
    return start_worker(app, perform_ping_check=False, shutdown_timeout=WAIT_TIMEOUT_S)


@pytest.mark.extended
def test_celery_stores_the_results_of_tasks_chains_and_groups(cache_port):
    with celery_app(cache_port) as (app, add, _), running_worker(app):
        result = add.delay(1, 2)
        assert result.get(WAIT_TIMEOUT_S) == 3
        assert app.AsyncResult(result.id).state == "SUCCESS"
        result.forget()
        assert app.AsyncResult(result.id).state == "PENDING"
        with pytest.raises(TypeError):
            add.delay(1, "text").get(WAIT_TIMEOUT_S)
        assert chain(add.s(1, 2), add.s(4))().get(WAIT_TIMEOUT_S) == 7
        results = group(add.s(number, 1) for number in range(5))()
        assert results.get(WAIT_TIMEOUT_S) == [1, 2, 3, 4, 5]
        results.save()
        assert app.GroupResult.restore(results.id).get(WAIT_TIMEOUT_S) == [1, 2, 3, 4, 5]
        results.delete()
        assert app.GroupResult.restore(results.id) is None


def test_celery_chord_raises_in_its_caller(cache_port):
    with (
        celery_app(cache_port) as (_, add, total),
        pytest.raises(redis.RedisError, match=r"chord.*--redis-port"),
    ):
        chord(add.s(number, number) for number in range(10))(total.s())


def test_chord_of_an_earlier_celery_is_refused_unless_its_keys_have_a_hash_tag(cache_port):
    with connect(cache_port.port) as client:
        with pytest.raises(redis.RedisError, match="Celery chord"):
            client.set("celery-taskset-meta-1.s", 10, ex=600)
        assert client.set("{celery}celery-taskset-meta-1.s", 10, ex=600)
        assert client.set("source:boot.s", "text", ex=600)


@pytest.mark.extended
def test_celery_chord_finishes_if_the_key_prefix_is_a_hash_tag(cache_port):
    with celery_app(cache_port, "{celery}") as (app, add, total), running_worker(app):
        assert chord(add.s(number, number) for number in range(10))(total.s()).get(WAIT_TIMEOUT_S) == 90


def test_channel_layer_delivers_to_channels_and_to_the_members_of_groups(cache_port):
    async def run():
        layer = RedisPubSubChannelLayer(hosts=[cache_port.url()])
        staying, leaving = await layer.new_channel(), await layer.new_channel()
        for channel in (staying, leaving):
            await layer.group_add("chat", channel)
        await layer.group_send("chat", {"type": "hello"})
        assert [await layer.receive(channel) for channel in (staying, leaving)] == [{"type": "hello"}] * 2
        await layer.group_discard("chat", leaving)
        await layer.group_send("chat", {"type": "members"})
        await layer.send(leaving, {"type": "goodbye"})
        assert await layer.receive(staying) == {"type": "members"}
        assert await layer.receive(leaving) == {"type": "goodbye"}
        await layer.flush()

    asyncio.run(run())
