"""The rows. Each module answers one question.

The clients of the rows:

* `resp-*`, `resp3-get-16` and notifications use redis-benchmark, on 100,000 keys. It is one thread,
  so on two processors Redis and its client have one each, while Ringcask's threads share both with
  the client. It runs for a number of requests, so its warm-up finds out how many fill a turn.
* `line-*`, `data-*`, TLS and the scrub use kvbench, in each store's own protocol. Each turn has
  another seed, or it would read the same keys again and find them cached.
* `w1-*` and `write-one-*` use `kvbench queues`, with a thread for each connection.
* `failover-*` use `kvbench outage`, which at the end reads back every acknowledged write.
* `write-*`, `w3-*`, `w6-*`, `count-*`, `large-*` and `relaxed-*` use the benchmark's own client, in
  one thread, because it can send WAITAOF. The queue of `relaxed-set-busy` is
  `kvbench queues enqueue`.
* Sidekiq, BullMQ and `w3-idle-*` use the library or `kvbench queues`, through relay.py.

The rows `w1-*`, `w3-*` and `w6-*` have one, three and six servers, and spread their connections
over all. Each turn has new keys, so collections start empty.
"""

from row import Row
from rows import (
    cache,
    cluster,
    counts,
    data,
    documents,
    failover,
    features,
    history,
    large,
    large_slot,
    moving,
    relaxed,
    search,
    standalone,
    standby,
    wide,
    writes,
)
from settings import Settings


def all_rows(settings: Settings) -> list[Row]:
    """Returns the rows in the order in which they run. Those that write the most come last."""
    light = (counts, standalone, documents, writes, cluster, relaxed, failover, features, cache)
    heavy = (moving, history, standby, wide, search, large, data, large_slot)
    return [row for question in light + heavy for row in question.rows(settings)]
