"""The four forms, and the Valkey beside each."""

from dataclasses import dataclass, replace

from stores import CLUSTER, RINGCASK, VALKEY, Spec

# No case gets near it, so nothing is evicted or refused.
DATA_LEN_MAX = 8 * 2**30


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
