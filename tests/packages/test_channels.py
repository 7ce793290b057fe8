"""channels_redis, the channel layer that connects the processes of a Django Channels site."""

import asyncio

import pytest
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from support.waiting import wait_until


@pytest.mark.parametrize("layer_class", [RedisChannelLayer, RedisPubSubChannelLayer])
def test_messages_reach_channels_and_groups(url, client, layer_class):
    def is_subscribed():
        return client.pubsub_channels("*__group__all") != []

    async def main():
        layer = layer_class(hosts=[url])
        one, other = await layer.new_channel(), await layer.new_channel()
        await layer.send(one, {"type": "hello", "text": "one"})
        assert await layer.receive(one) == {"type": "hello", "text": "one"}
        for channel in (one, other):
            await layer.group_add("all", channel)
        if layer_class is RedisPubSubChannelLayer:
            # The layer does not wait for the reply to SUBSCRIBE, and publishes on another connection.
            await asyncio.to_thread(wait_until, is_subscribed, "the group's subscription")
        await layer.group_send("all", {"type": "hello", "text": "all"})
        for channel in (one, other):
            assert (await layer.receive(channel))["text"] == "all"
        await layer.group_discard("all", other)
        await layer.group_send("all", {"type": "hello", "text": "those left"})
        assert (await layer.receive(one))["text"] == "those left"
        await layer.flush()
        if hasattr(layer, "close_pools"):
            await layer.close_pools()

    asyncio.run(asyncio.wait_for(main(), 20))
