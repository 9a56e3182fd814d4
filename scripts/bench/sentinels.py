"""Fails a Valkey over. Three Sentinels watch it, and one client writes wherever they send it."""

import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from processes import POLL_SECONDS, Server, free_port
from resp import Client, expect, try_call
from settings import BenchError
from stores import Store, peer_program, temporary

SENTINEL_COUNT = 3
# About what Ringcask gives a silent server. Sentinel's own default is 30 s.
DOWN_AFTER_MS = 1000
# After a split vote the next election comes in twice this time.
FAILOVER_TIMEOUT_MS = 3000
OUTAGE_SECONDS_MAX = 60


def master_fields(port: int) -> dict[str, object]:
    reply = try_call(port, "SENTINEL", "MASTER", "bench")
    words = reply if isinstance(reply, list) else []
    return dict(zip(map(str, words[::2]), words[1::2], strict=True))


def knows_all(port: int) -> bool:
    fields = master_fields(port)
    return fields.get("num-slaves") == "2" and fields.get("num-other-sentinels") == str(SENTINEL_COUNT - 1)


@contextmanager
def watched(store: Store) -> Iterator[list[int]]:
    """Runs the Sentinels of a store, and yields their ports when they know each other."""
    sentinels = {}
    with ExitStack() as stack:
        for _ in range(SENTINEL_COUNT):
            port = free_port()
            file = store.folder / f"sentinel{port}.conf"
            file.write_text(
                f"bind 127.0.0.1\nport {port}\nsentinel monitor bench 127.0.0.1 {store.ports[0]} 2\n"
                f"sentinel down-after-milliseconds bench {DOWN_AFTER_MS}\nsentinel failover-timeout bench {FAILOVER_TIMEOUT_MS}\n"
            )
            sentinels[port] = Server([peer_program("valkey"), file, "--sentinel"], file.with_suffix(".log"), {})
            stack.callback(sentinels[port].stop)
        for port, sentinel in sentinels.items():
            sentinel.wait_until(partial(knows_all, port))
        yield list(sentinels)


def write_at_successor(sentinel_port: int, old_port: int) -> bool:
    """Returns whether a Sentinel names a new primary, and a write there is on both remaining disks."""
    address = try_call(sentinel_port, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "bench")
    if not isinstance(address, list) or address[1] == str(old_port):
        return False
    with suppress(OSError, BenchError), Client(int(str(address[1]))) as client:
        client.call("SET", "after", 1)
        client.call("WAIT", 1, 20)
        expect(client.call("GET", "before"), "1")
        return client.call("WAITAOF", 1, 1, 20) == [1, 1]
    return False


def outage_ms(model: Store, fault: signal.Signals) -> float:
    """Signals the primary of a new store, and returns the time until the next acknowledged write."""
    with temporary(model) as store, watched(store) as ports:
        with store.client() as client:
            client.write("SET", "before", 1)
        begun_at = time.monotonic()
        store.servers[0].process.send_signal(fault)
        while not any(write_at_successor(port, store.ports[0]) for port in ports):
            if time.monotonic() - begun_at > OUTAGE_SECONDS_MAX:
                raise BenchError("the Sentinels did not fail the primary over")
            time.sleep(POLL_SECONDS)
        return (time.monotonic() - begun_at) * 1000
