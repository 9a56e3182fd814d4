# redis-py's cluster client, with the addresses of all servers.
# With $AWAITS_KILL it then writes until the key `killed` says that the master is dead, and checks again.
import os
import sys
import time
from unittest import TestCase
from urllib.parse import urlsplit

from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

LIBRARY = "#!lua name=redis_py_cluster\nredis.register_function('redis_py_get', function(keys) return redis.call('GET', keys[1]) end)"

expect = TestCase()
addresses = [urlsplit(f"redis://{address}") for address in sys.argv[1:]]
keys = [f"redis_py_cluster:{i}" for i in range(300)]


def connect(**options):
    return RedisCluster(startup_nodes=[ClusterNode(it.hostname, it.port) for it in addresses], password=addresses[0].password, **options)


def check_answers(client):
    expect.assertEqual(len(client.get_primaries()), 1)
    with client.pipeline() as pipeline:
        for key in keys:
            pipeline.get(key)
        expect.assertEqual(pipeline.execute(), [f"value of {key}".encode() for key in keys])
    wanted = sorted(key.encode() for key in [*keys, "redis_py_cluster:counter"])
    expect.assertEqual(sorted(client.scan_iter("redis_py_cluster:*", count=1000)), wanted)

    client.function_load(LIBRARY)
    expect.assertEqual(client.fcall("redis_py_get", 1, keys[0]), f"value of {keys[0]}".encode())
    client.function_delete("redis_py_cluster")


def check_subscribers(client):
    with client.pubsub() as subscriber:
        subscriber.subscribe("redis_py_cluster")
        expect.assertEqual(subscriber.get_message(timeout=10)["type"], "subscribe")
        expect.assertEqual(client.pubsub_numsub("redis_py_cluster"), [(b"redis_py_cluster", 1)])
        subscriber.unsubscribe()
        expect.assertEqual(subscriber.get_message(timeout=10)["type"], "unsubscribe")


def write_until_killed(client):
    count = 0
    while True:
        try:
            count = client.incr("writing:redis_py_cluster")
            if client.exists("killed"):
                break
        except (RedisError, RedisClusterException) as error:
            print(repr(error), file=sys.stderr)
        time.sleep(0.05)
    expect.assertGreaterEqual(int(client.get("writing:redis_py_cluster")), count)


client = connect()
expect.assertEqual(len(client.get_replicas()), len(addresses) - 1)
client.delete("redis_py_cluster:counter")
for key in keys:
    expect.assertTrue(client.set(key, f"value of {key}"))
for key in keys:
    expect.assertEqual(client.get(key), f"value of {key}".encode())
expect.assertEqual([client.incr("redis_py_cluster:counter") for _ in range(100)], list(range(1, 101)))

# The client groups these by their tag, which means nothing to the servers.
tagged = {f"{{redis_py_tag{i % 3}}}:{i}": str(i).encode() for i in range(60)}
expect.assertEqual(client.mset_nonatomic(tagged), [True] * 3)
expect.assertEqual(client.mget_nonatomic(list(tagged)), list(tagged.values()))

# The second one sends READONLY to all servers, and reads from each in turn.
clients = [client, connect(load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN)]
for each in clients:
    check_answers(each)
    check_subscribers(each)
for each in clients:
    if os.environ.get("AWAITS_KILL"):
        write_until_killed(each)
        check_answers(each)
        check_subscribers(each)
    each.close()
