"""Django Channels: a worker process answers over a channel, and consumers chat in a group, with both layers for Redis."""

import asyncio
import os

import django
from channels.consumer import AsyncConsumer
from channels.generic.websocket import AsyncWebsocketConsumer
from channels.layers import get_channel_layer
from channels.routing import ChannelNameRouter
from channels.testing import WebsocketCommunicator
from common import running, url

SECRET_KEY = "unused"
INSTALLED_APPS = ["channels"]
ASGI_APPLICATION = "with_channels.application"
CHANNEL_LAYERS = {
    "default": {"BACKEND": "channels_redis.core.RedisChannelLayer", "CONFIG": {"hosts": [{"address": url(9), "socket_timeout": 60}]}},
    "messages": {"BACKEND": "channels_redis.pubsub.RedisPubSubChannelLayer", "CONFIG": {"hosts": [url(9)]}},
}


class Doubler(AsyncConsumer):
    async def double(self, event):
        await self.channel_layer.send(event["reply"], {"type": "answer", "number": 2 * event["number"]})


class Chat(AsyncWebsocketConsumer):
    groups = ["room"]

    async def receive(self, text_data):
        await self.channel_layer.group_send("room", {"type": "said", "text": text_data})

    async def said(self, event):
        await self.send(event["text"])


application = ChannelNameRouter({"doubler": Doubler.as_asgi()})


async def main():
    layer = get_channel_layer()
    reply = await layer.new_channel()
    for number in range(50):
        await layer.send("doubler", {"type": "double", "number": number, "reply": reply})
        assert (await asyncio.wait_for(layer.receive(reply), 60))["number"] == 2 * number
    for alias in CHANNEL_LAYERS:
        consumer = type("Chat", (Chat,), {"channel_layer_alias": alias})
        users = [WebsocketCommunicator(consumer.as_asgi(), "/") for _ in range(5)]
        for user in users:
            assert (await user.connect(60))[0]
        for number in range(50):
            await users[number % 5].send_to(f"line {number}")
            assert [await user.receive_from(60) for user in users] == [f"line {number}"] * 5
        for user in users:
            await user.disconnect()


if __name__ == "__main__":
    os.environ["DJANGO_SETTINGS_MODULE"] = "with_channels"
    django.setup()
    with running("-m", "django", "runworker", "doubler"):
        asyncio.run(main())
