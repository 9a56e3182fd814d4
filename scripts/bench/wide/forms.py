"""The four forms, and the Valkey beside each.

| form | Ringcask | its Valkey |
|---|---|---|
| cache | three servers, `app add --cache` | has two replicas and no persistence, and does not wait |
| queue, store | three servers, `app add --queue` or `--store` | has two replicas, syncs, and waits for their disks after each write |
| standalone | one server | is one server that syncs each write |
"""

from dataclasses import dataclass, replace

from stores import CLUSTER, DATA_LEN_MAX, RINGCASK, VALKEY, Spec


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
