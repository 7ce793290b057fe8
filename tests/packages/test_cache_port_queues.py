"""A cache port refuses job queues before they have stored a job, and accepts programs that resemble them."""

import asyncio
import json

import bullmq
import dramatiq
import huey
import pytest
import redis
import rq
from celery import Celery
from channels_redis.core import RedisChannelLayer
from dramatiq.brokers.redis import RedisBroker
from kombu.connection import Connection
from proxy.clusters import connect


@pytest.fixture
def client(cache_port):
    cache_port.cluster.flush()
    with connect(cache_port.port) as client:
        yield client


def without_options(url):
    return url.partition("?")[0]


def celery_task(url):
    with Celery(broker=without_options(url), set_as_current=False) as app:
        app.send_task("mail", retry=False)


def kombu_message_without_a_declared_queue(url):
    with Connection(without_options(url)) as connection:
        connection.Producer().publish("hello", routing_key="mail")


def kombu_consumer_with_a_key_prefix(url):
    options = {"global_keyprefix": "{shop}"}
    with Connection(without_options(url), transport_options=options) as connection:
        connection.SimpleQueue("mail")


def rq_job(url):
    with redis.Redis.from_url(url) as connection:
        rq.Queue(connection=connection).enqueue("os.getpid")


def rq_worker(url):
    with redis.Redis.from_url(url) as connection:
        rq.SimpleWorker(["default"], connection=connection).register_birth()


def dramatiq_message(url, namespace="dramatiq"):
    with redis.Redis.from_url(url) as connection:
        message: dramatiq.Message[None] = dramatiq.Message(
            queue_name="default", actor_name="mail", args=(), kwargs={}, options={}
        )
        RedisBroker(client=connection, namespace=namespace, middleware=[]).enqueue(message)


def dramatiq_message_with_a_hash_tag(url):
    dramatiq_message(url, "{shop}")


def bullmq_job(url, prefix="bull"):
    async def add():
        queue = bullmq.Queue("mail", {"connection": url, "prefix": prefix})
        try:
            await queue.add("welcome", {})
        finally:
            await queue.close()

    asyncio.run(add())


def bullmq_job_with_a_hash_tag(url):
    bullmq_job(url, "{shop}")


def use_channel_layer(url, use):
    async def run():
        layer = RedisChannelLayer(hosts=[url])
        try:
            await use(layer, await layer.new_channel())
        finally:
            await layer.close_pools()

    asyncio.run(run())


def channels_group(url):
    use_channel_layer(url, lambda layer, channel: layer.group_add("chat", channel))


def channels_message_to_a_consumer(url):
    use_channel_layer(url, lambda layer, channel: layer.send(channel, {"type": "hello"}))


def channels_message_to_a_worker(url):
    use_channel_layer(url, lambda layer, _channel: layer.send("thumbnails", {"type": "hello"}))


@pytest.mark.parametrize(
    "use",
    [
        celery_task,
        kombu_message_without_a_declared_queue,
        kombu_consumer_with_a_key_prefix,
        rq_job,
        rq_worker,
        dramatiq_message,
        dramatiq_message_with_a_hash_tag,
        bullmq_job,
        bullmq_job_with_a_hash_tag,
        channels_group,
        channels_message_to_a_consumer,
        channels_message_to_a_worker,
    ],
)
def test_queue_library_fails_at_first_use_and_stores_nothing(cache_port, client, use):
    with pytest.raises(Exception, match=r"cannot use a cache port.*--redis-port"):
        use(cache_port.url())
    assert client.keys() == []


SIDEKIQ_JOB = '{"retry":true,"queue":"default","args":[],"class":"Mail","jid":"b4a577edbccf1d805744efa9"}'
LARAVEL_JOB = '{"uuid":"1","displayName":"Mail","job":"Handler@call","maxTries":null,"data":{}}'


@pytest.mark.parametrize(
    ("library", "command"),
    [
        ("Sidekiq", ("LPUSH", "queue:default", SIDEKIQ_JOB)),
        ("Sidekiq", ("ZADD", "schedule", 1, SIDEKIQ_JOB)),
        ("Resque", ("SADD", "resque:queues", "mail")),
        ("Resque", ("RPUSH", "resque:queue:mail", "{}")),
        ("Laravel's queue", ("EVAL", "return 1", 2, "app-queues:{a}", "app-queues:{a}:notify", LARAVEL_JOB)),
        ("Laravel's queue", ("ZADD", "app-queues:default:delayed", 1, LARAVEL_JOB)),
        ("Bull", ("EVAL", "return 1", 2, "{bull}:mail:wait", "{bull}:mail:meta-paused")),
        ("arq", ("ZADD", "arq:queue", 1, "id")),
        ("asynq", ("SADD", "asynq:queues", "default")),
        ("asynq", ("EVAL", "return 1", 2, "asynq:{default}:t:1", "asynq:{default}:pending")),
    ],
)
def test_command_that_enqueues_a_job_is_refused(client, library, command):
    with pytest.raises(redis.ResponseError, match=f"^REFUSED {library} cannot use a cache port"):
        client.execute_command(*command)


def test_cache_may_resemble_a_queue_in_its_keys_or_its_values(client):
    assert client.lpush("queue:visitors", '{"class":"premium"}') == 1
    assert client.zadd("queues:tickets:delayed", {"a": 1}) == 1
    assert client.lpush("recent-errors", SIDEKIQ_JOB) == 1
    assert client.set("queue:last", SIDEKIQ_JOB)


def test_keys_of_a_queue_can_be_inspected_and_deleted(cache_port, client):
    with connect(cache_port.cluster.per_shard_port) as general:
        job = rq.Queue(connection=general).enqueue("os.getpid")
    assert client.lrange("rq:queue:default", 0, -1) == [job.id.encode()]
    assert client.delete("rq:queue:default", job.key) == 2


def test_transaction_that_moves_an_element_between_slots_is_refused(cache_port, client):
    client.rpush("waiting", "job")
    with pytest.raises(redis.RedisError, match="--redis-port"):
        client.pipeline().lpop("waiting").sadd("running", "job").execute()
    assert client.keys() == [b"waiting"]
    with connect(cache_port.cluster.per_shard_port) as general:
        assert general.pipeline().lpop("waiting").sadd("running", "job").execute() == [b"job", 1]


def test_pipeline_may_use_lists_streams_and_similar_key_names(client):
    pipeline = client.pipeline(transaction=False)
    for user in range(3):
        pipeline.lpush(f"feed:{user}", json.dumps({"body": "hello"})).ltrim(f"feed:{user}", 0, 9)
    pipeline.xadd("log", {"a": 1}, id="1-1").hset("bull:market:meta", "a", 1).set("rq:job:1", 1)
    pipeline.zadd("asgi-limit", {"a": 1}).zcount("asgi-limit", 0, 2)
    assert pipeline.execute() == [1, True] * 3 + [b"1-1", 1, True, 1, 1]


@pytest.mark.usefixtures("client")
def test_huey_runs_a_task(cache_port):
    queue = huey.RedisHuey(url=cache_port.url())
    result = queue.task(name="negate")(lambda number: -number)(7)
    queue.execute(queue.dequeue())
    assert result.get() == -7
    queue.storage.pool.disconnect()
