# Valkey GLIDE, with the addresses of all servers. Its cluster client adds up PUBSUB over all nodes, and sends READONLY only if it reads from replicas.
import sys
from unittest import TestCase
from urllib.parse import urlsplit

from glide_sync import (
    GlideClient,
    GlideClientConfiguration,
    GlideClusterClient,
    GlideClusterClientConfiguration,
    NodeAddress,
    ReadFrom,
    ServerCredentials,
)
from redis import Redis

expect = TestCase()
addresses = [urlsplit(f"redis://{address}") for address in sys.argv[1:]]
nodes = [NodeAddress(it.hostname, it.port) for it in addresses]
password = addresses[0].password
options = {"credentials": ServerCredentials(password) if password else None, "request_timeout": 10_000}


def check(client):
    expect.assertEqual(client.set("glide_cluster", "value"), "OK")
    expect.assertEqual(client.get("glide_cluster"), b"value")
    expect.assertEqual(client.pubsub_numsub(["glide_cluster"]), {b"glide_cluster": 1})
    expect.assertEqual(client.pubsub_channels("glide_*"), [b"glide_cluster"])
    client.close()


with Redis(addresses[0].hostname, addresses[0].port, password=password).pubsub() as subscriber:
    subscriber.subscribe("glide_cluster")
    expect.assertEqual(subscriber.get_message(timeout=10)["type"], "subscribe")
    for node in nodes:
        check(GlideClient.create(GlideClientConfiguration([node], **options)))
    for read_from in [ReadFrom.PRIMARY, ReadFrom.PREFER_REPLICA]:
        check(GlideClusterClient.create(GlideClusterClientConfiguration(nodes, read_from=read_from, **options)))
