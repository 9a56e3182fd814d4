"""The four forms, and the Valkey beside each.

| form | Ringcask | its Valkey |
|---|---|---|
| cache | three servers, `app add --cache` | has two replicas and no persistence, and does not wait |
| queue, store | three servers, `app add --queue` or `--store` | has two replicas, syncs, and waits for their disks after each write |
| standalone | one server | is one server that syncs each write |
"""

from dataclasses import dataclass, replace

from stores import CLUSTER, RINGCASK, VALKEY, Spec

# No case gets near it, so nothing is evicted or refused. A cache of this size has the default form.
DATA_LEN_MAX = 2 * 2**30


@dataclass(frozen=True)
class Form:
    name: str
    ours: Spec
    valkey: Spec
    # The flag of `kvclient app add`. Without one, the clients are plain.
    flag: str = ""


CACHE_FLAGS = ("--maxmemory", str(DATA_LEN_MAX), "--maxmemory-policy", "allkeys-lru")
FORMS = (
    Form("cache", CLUSTER, replace(VALKEY, sync="never", flags=CACHE_FLAGS), "--cache"),
    Form("queue", CLUSTER, VALKEY, "--queue"),
    Form("store", CLUSTER, VALKEY, "--store"),
    Form("standalone", RINGCASK, replace(VALKEY, server_count=1)),
)
