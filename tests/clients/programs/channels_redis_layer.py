# The channel layer of Django Channels, whose channels and groups are sorted sets. Two layers use two servers.
import asyncio
import os
from unittest import TestCase

from channels_redis.core import RedisChannelLayer

expect = TestCase()


async def main():
    one, other = (RedisChannelLayer(hosts=[os.environ[name]]) for name in ["REDIS_URL", "OTHER_REDIS_URL"])
    messages = [{"type": "chat.message", "number": number} for number in range(20)]
    for message in messages:
        await one.send("chat", message)
    expect.assertEqual([await other.receive("chat") for _ in messages], messages)

    members = [(layer, await layer.new_channel()) for layer in [one, other]]
    for layer, channel in members:
        await layer.group_add("room", channel)
    for message in messages:
        received = asyncio.gather(*(layer.receive(channel) for layer, channel in members))
        await one.group_send("room", message)
        expect.assertEqual(await received, [message, message])

    _, channel = members[1]
    await other.group_discard("room", channel)
    await one.group_send("room", messages[0])
    await one.send(channel, messages[1])
    expect.assertEqual(await other.receive(channel), messages[1])
    await one.flush()
    await other.close_pools()


asyncio.run(asyncio.wait_for(main(), 120))
