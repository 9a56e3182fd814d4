# redis-py's cluster client, with the addresses of all servers.
import sys
from unittest import TestCase
from urllib.parse import urlsplit

from redis.cluster import ClusterNode, RedisCluster

expect = TestCase()
addresses = [urlsplit(f"redis://{address}") for address in sys.argv[1:]]
client = RedisCluster(startup_nodes=[ClusterNode(it.hostname, it.port) for it in addresses], password=addresses[0].password)
expect.assertEqual(len(client.get_primaries()), len(addresses))

keys = [f"redis_py_cluster:{i}" for i in range(300)]
client.delete("redis_py_cluster:counter")
for key in keys:
    expect.assertTrue(client.set(key, f"value of {key}"))
for key in keys:
    expect.assertEqual(client.get(key), f"value of {key}".encode())
# The client sent some keys to each server.
expect.assertEqual({client.get_node_from_key(key) for key in keys}, set(client.get_primaries()))

expect.assertEqual([client.incr("redis_py_cluster:counter") for _ in range(100)], list(range(1, 101)))

with client.pipeline() as pipeline:
    for key in keys:
        pipeline.get(key)
    expect.assertEqual(pipeline.execute(), [f"value of {key}".encode() for key in keys])
# Each server answers for the whole cluster, and this client adds up the answers. docs/reference/redis-clients.md says what to do instead.
wanted = sorted(key.encode() for key in [*keys, "redis_py_cluster:counter"])
expect.assertEqual(sorted(client.scan_iter("redis_py_cluster:*")), sorted(wanted * len(addresses)))
expect.assertEqual(sorted(client.scan_iter("redis_py_cluster:*", target_nodes=client.get_default_node())), wanted)

# The client groups these by their tag, which means nothing to the servers.
tagged = {f"{{redis_py_tag{i % 3}}}:{i}": str(i).encode() for i in range(60)}
expect.assertEqual(client.mset_nonatomic(tagged), [True] * 3)
expect.assertEqual(client.mget_nonatomic(list(tagged)), list(tagged.values()))
client.close()
