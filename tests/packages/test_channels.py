"""channels_redis, the channel layer that connects the processes of a Django Channels site."""

import asyncio

import pytest
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer


@pytest.mark.parametrize("layer_class", [RedisChannelLayer, RedisPubSubChannelLayer])
def test_messages_reach_channels_and_groups(url, layer_class):
    async def main():
        layer = layer_class(hosts=[url])
        one, other = await layer.new_channel(), await layer.new_channel()
        await layer.send(one, {"type": "hello", "text": "one"})
        assert await layer.receive(one) == {"type": "hello", "text": "one"}
        for channel in (one, other):
            await layer.group_add("all", channel)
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
