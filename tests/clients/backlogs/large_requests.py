# One large request beside a bystander, for scripts/bench-backlogs.sh.
#
#   large_requests.py ROW HOST:PORT DIVISOR PID…
#
# A row fills an empty server, runs its request under `bench.timed()`, and checks the result. Its counts are divided by DIVISOR.
# The output is cells of a table: seconds, the bystander's p99 and maximum in ms, and the highest peak memory of a PID in MiB.
import itertools
import multiprocessing
import re
import socket
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from multiprocessing.connection import Connection
from pathlib import Path

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

MIB = 1 << 20
# Requests a second of a bystander or a producer.
RATE = 100
# With one connection, any latency above 1 / RATE would add up without end.
CLIENT_COUNT = 10
REPLY_SECONDS_MAX = 600
# Most elements of a command that fills a collection.
BATCH_COUNT = 1000

Step = Callable[[Redis, int], object]


def connect(address: str) -> Redis:
    # A repeated request would hide a failure.
    client = Redis.from_url(f"redis://{address}", socket_timeout=REPLY_SECONDS_MAX, retry=Retry(NoBackoff(), 0))
    client.ping()
    return client


def expect(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r:.60}, found {found!r:.60}"


def element(index: int, size: int) -> bytes:
    return (b"%012d" % index).ljust(size, b"x")


def batches(count: int, size: int) -> Iterator[range]:
    step = min(BATCH_COUNT, MIB // size)
    return (range(start, min(start + step, count)) for start in range(0, count, step))


def repeat(address: str, step: Step, parent: Connection) -> None:
    """Calls `step` at RATE on CLIENT_COUNT connections until the parent sends an end."""
    client = connect(address)

    def measure(index: int, due: float) -> float:
        """A latency counts from when its request was due, so a stall hides none."""
        try:
            step(client, index)
        except RedisError as error:
            print(f"{step.__name__}: {error}", file=sys.stderr)
            return float("inf")
        return time.monotonic() - due

    latencies = []
    begun_at = time.monotonic()
    end = float("inf")
    parent.send("ready")
    with ThreadPoolExecutor(CLIENT_COUNT) as clients:
        for index in itertools.count():
            due = begun_at + index / RATE
            if parent.poll(max(0, due - time.monotonic())):
                end = parent.recv()
            if due > end:
                break
            latencies.append(clients.submit(measure, index, due))
    parent.send(sorted(latency.result() for latency in latencies))


def bystander(client: Redis, index: int) -> None:
    key = f"bystander:{index // 2}"
    if index % 2 == 0:
        client.set(key, "value")
    else:
        client.get(key)


def producer(client: Redis, _: int) -> None:
    client.rpush("list", b"p" * 600)


class Bench:
    def __init__(self, address: str, divisor: int, pids: list[str]) -> None:
        self.address = address
        self.divisor = divisor
        self.processes = [Path("/proc", pid) for pid in pids]
        self.client = connect(address)
        self.cells = ""

    def scaled(self, count: int) -> int:
        return max(1, count // self.divisor)

    def fill_list(self, full_count: int, size: int) -> int:
        count = self.scaled(full_count)
        for batch in batches(count, size):
            self.client.rpush("list", *(element(index, size) for index in batch))
        return count

    def fill_sorted_set(self, key: str, count: int, size: int, first: int = 0) -> None:
        for batch in batches(count, size):
            self.client.zadd(key, {element(first + index, size): first + index for index in batch})

    @contextmanager
    def beside(self, step: Step) -> Iterator[list[float]]:
        """Repeats `step` in another process. Afterwards the list has its latencies in rising order."""
        child, parent = multiprocessing.Pipe()
        multiprocessing.Process(target=repeat, args=(self.address, step, parent), daemon=True).start()
        parent.close()
        child.recv()
        latencies: list[float] = []
        yield latencies
        child.send(time.monotonic())
        latencies.extend(child.recv())

    def peak_mib(self) -> int:
        statuses = "".join((process / "status").read_text() for process in self.processes)
        return max(map(int, re.findall(r"VmHWM:\s*(\d+)", statuses))) // 1024

    @contextmanager
    def timed(self) -> Iterator[None]:
        for process in self.processes:
            # This resets the peak.
            (process / "clear_refs").write_text("5")
        with self.beside(bystander) as latencies:
            begun_at = time.monotonic()
            yield
            seconds = time.monotonic() - begun_at
        p99 = latencies[len(latencies) * 99 // 100]
        self.cells = f"{seconds:.4f} | {p99 * 1000:.0f} | {latencies[-1] * 1000:.0f} | {self.peak_mib()}"


def pops(bench: Bench, full_count: int) -> None:
    script = bench.client.register_script("while redis.call('lpop',KEYS[1]) do end")
    # The first call loads and compiles it.
    script(["list"])
    bench.fill_list(full_count, 1000)
    with bench.timed():
        script(["list"])
    expect(bench.client.exists("list"), 0)


def pipeline(bench: Bench) -> None:
    count = bench.scaled(1025)
    transaction = bench.client.pipeline()
    for index in range(count):
        transaction.incrby(f"key:{index}", index)
    with bench.timed():
        replies = transaction.execute()
    expect(replies, list(range(count)))


def sort_by(bench: Bench) -> None:
    count = bench.fill_list(100_000, 12)
    for batch in batches(count, 12):
        bench.client.mset({b"weight:" + element(index, 12): -index for index in batch})
    with bench.timed():
        found = bench.client.sort("list", by="weight:*")
    expect(found, [element(index, 12) for index in reversed(range(count))])


def lpos(bench: Bench) -> None:
    count = bench.fill_list(200_000, 600)
    with bench.beside(producer) as pushes, bench.timed():
        expect(bench.client.lpos("list", element(count - 1, 600)), count - 1)
    expect(bench.client.llen("list"), count + len(pushes))


def lpos_large(bench: Bench) -> None:
    count = bench.fill_list(600, MIB)
    with bench.timed():
        expect(bench.client.lpos("list", element(count - 1, MIB)), count - 1)
    assert bench.peak_mib() < 1024, f"a server took {bench.peak_mib()} MiB"


def ltrim(bench: Bench) -> None:
    count = bench.fill_list(200_000, 600)
    kept_count = bench.scaled(1000)
    with bench.timed():
        bench.client.ltrim("list", -kept_count, -1)
    expect(bench.client.lrange("list", 0, -1), [element(index, 600) for index in range(count - kept_count, count)])


def rename(bench: Bench, full_count: int) -> None:
    count = bench.fill_list(full_count, 600)
    with bench.timed():
        bench.client.rename("list", "renamed")
    expect((bench.client.exists("list"), bench.client.llen("renamed")), (0, count))
    for batch in batches(count, 600):
        expect(bench.client.lrange("renamed", batch[0], batch[-1]), [element(index, 600) for index in batch])


def zunionstore(bench: Bench) -> None:
    half = bench.scaled(80_000)
    bench.fill_sorted_set("low", half, 36)
    bench.fill_sorted_set("high", half, 36, first=half)
    with bench.timed():
        expect(bench.client.zunionstore("union", ["low", "high"]), 2 * half)
    for batch in batches(2 * half, 36):
        expect(bench.client.zrange("union", batch[0], batch[-1]), [element(index, 36) for index in batch])


def zremrange(bench: Bench) -> None:
    count = bench.scaled(200_000)
    # As with random ids, neighbours by score are far apart by name.
    for batch in batches(count, 200):
        bench.client.zadd("set", {element(index, 200): index % 5 for index in batch})
    removed_count = len(range(0, count, 5))
    with bench.timed():
        expect(bench.client.zremrangebyscore("set", 0, 0), removed_count)
    expect((bench.client.zcard("set"), bench.client.zscore("set", element(0, 200))), (count - removed_count, None))


def write_keys(bench: Bench, full_count: int, size: int) -> None:
    count = bench.scaled(full_count)
    script = "local n = 0 for i = 0, ARGV[1] - 1 do n = n + redis.call('setnx', 'key:' .. i, ARGV[2]) end return n"
    value = b"v" * size
    with bench.timed():
        expect(bench.client.eval(script, 0, count, value), count)
    for batch in batches(count, size):
        expect(bench.client.get(f"key:{batch[-1]}"), value)
    expect(bench.client.dbsize() - len(bench.client.keys("bystander:*")), count)


def clean_up(bench: Bench) -> None:
    count = bench.scaled(100_000)
    for batch in batches(count, 12):
        bench.client.mset({f"key:{index}": index for index in batch})
    script = """
        local cursor, count = '0', 0
        repeat
            local page = redis.call('scan', cursor, 'match', 'key:*', 'count', 100)
            cursor = page[1]
            for _, key in ipairs(page[2]) do count = count + redis.call('del', key) end
        until cursor == '0'
        return count"""
    with bench.timed():
        expect(bench.client.eval(script, 0), count)
    expect(bench.client.keys("key:*"), [])


def expiry(bench: Bench) -> None:
    count = bench.scaled(100_000)
    bench.client.config_set("notify-keyspace-events", "Ex")
    deadline = int(time.time()) + 3 + count // 8000
    commands = bench.client.pipeline(transaction=False)
    for batch in batches(count, 12):
        for index in batch:
            commands.set(element(index, 12), "value", exat=deadline)
        commands.execute()
    host, port = bench.address.rsplit(":", 1)
    # A library's parser would take longer than the servers.
    with socket.create_connection((host, int(port)), REPLY_SECONDS_MAX) as subscriber, subscriber.makefile("rb") as lines:
        subscriber.sendall(b"*2\r\n$9\r\nSUBSCRIBE\r\n$22\r\n__keyevent@0__:expired\r\n")
        expect(b"".join(itertools.islice(lines, 3)), b"*3\r\n$9\r\nsubscribe\r\n")
        assert time.time() < deadline, "the keys expired while they were stored"
        time.sleep(deadline - time.time())
        with bench.timed():
            heard = list(itertools.islice((line for line in lines if line.startswith(b"0")), count))
    expect(sorted(heard), [element(index, 12) + b"\r\n" for index in range(count)])


def load_hash(bench: Bench) -> None:
    count = bench.scaled(5_000_000)
    commands = bench.client.pipeline(transaction=False)
    with bench.timed():
        for batch in batches(count, 100):
            commands.hset("hash", mapping={element(index, 12): element(index, 88) for index in batch})
            if len(commands) == 10:
                commands.execute()
        commands.execute()
    expect((bench.client.hlen("hash"), bench.client.hget("hash", element(count // 2, 12))), (count, element(count // 2, 88)))


ROWS: dict[str, Callable[[Bench], None]] = {
    "pops-200": lambda bench: pops(bench, 200),
    "pops-1000": lambda bench: pops(bench, 1000),
    "pops-2000": lambda bench: pops(bench, 2000),
    "pipeline": pipeline,
    "sort-by": sort_by,
    "lpos": lpos,
    "lpos-large": lpos_large,
    "ltrim": ltrim,
    "rename": lambda bench: rename(bench, 25_000),
    "zunionstore": zunionstore,
    "zremrange": zremrange,
    "clean-up": clean_up,
    "expiry": expiry,
    "huge-keys": lambda bench: write_keys(bench, 1_000_000, 10),
    "huge-changes": lambda bench: write_keys(bench, 16_384, 16_384),
    "huge-rename": lambda bench: rename(bench, 256 * MIB // 600),
    "huge-hash": load_hash,
}


def main(row: str, address: str, divisor: str, *pids: str) -> None:
    bench = Bench(address, int(divisor), list(pids))
    ROWS[row](bench)
    print(bench.cells)


if __name__ == "__main__":
    main(*sys.argv[1:])
