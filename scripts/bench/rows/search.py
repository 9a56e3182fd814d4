"""How quick are the searches of one server, and what does an index cost?

A document has 1 KB of JSON. Its index has a tag of 100 values, a number, and a text of 10 words of 20,000.
A search asks for one tag and a range that leaves 10 documents, and gets them whole.

The goals: 1 ms for that search at both sizes; 1.2 times NumPy's time on one thread for the nearest vectors;
0.8 of the writes without an index; 20 s for a build of a million, in which no other request waits 50 ms.
"""

import json
import statistics
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import islice

from processes import output_of
from resp import BINARY, Client, Command, Reply, encode, expect
from results import Figures
from row import Row, Turn
from settings import TOP, Settings
from stores import RINGCASK, Store
from tools import redis_benchmark_rate

TAG_COUNT = 100
WORD_COUNT = 20_000
DIMENSION = 768
FOUND_COUNT = 10
SCHEMA = ("SCHEMA", "$.tag", "AS", "tag", "TAG", "$.number", "AS", "number", "NUMERIC", "$.title", "AS", "title", "TEXT")

NUMPY = """
import os, statistics, sys, time
os.environ["OPENBLAS_NUM_THREADS"] = "1"
import numpy
vectors = numpy.random.default_rng(0).random((int(sys.argv[1]), int(sys.argv[2])), dtype=numpy.float32)
def seconds(origin):
    begun_at = time.perf_counter()
    numpy.argpartition(1 - vectors @ origin, 10)[:10]
    return time.perf_counter() - begun_at
print(1000 * statistics.median(map(seconds, vectors[:30])))
"""


def document(store: Store, tag: object, number: int) -> str:
    title = " ".join(f"word{store.random.randrange(WORD_COUNT)}" for _ in range(10))
    return json.dumps({"tag": f"t{tag}", "number": number, "title": title, "note": "x" * 860})


def store_all(store: Store, commands: Iterator[Command]) -> None:
    with store.client() as client:
        while batch := list(islice(commands, 500)):
            client.socket.sendall(encode(batch))
            for _ in batch:
                client.read()


def store_documents(store: Store, count: int) -> None:
    commands = (("JSON.SET", f"d:{number}", "$", document(store, number % TAG_COUNT, number)) for number in range(count))
    store.once("documents", lambda: store_all(store, commands))


def info(client: Client, name: str) -> Reply:
    reply = client.call("FT.INFO", "index")
    assert isinstance(reply, list)
    return reply[reply.index(name) + 1]


def build(store: Store, count: int, *definition: object) -> Figures:
    """Builds the index anew, while another client writes and waits for each reply."""
    with store.client() as client, store.client() as watcher:
        if client.call("FT._LIST"):
            expect(client.call("FT.DROPINDEX", "index"), "OK")
        begun_at = time.monotonic()
        expect(client.call("FT.CREATE", "index", *definition), "OK")
        longest = 0.0
        while info(watcher, "indexing"):
            for _ in range(100):
                sent_at = time.monotonic()
                client.call("SET", "bystander", "x")
                longest = max(longest, time.monotonic() - sent_at)
        seconds = time.monotonic() - begun_at
        expect(info(client, "num_docs"), count)
        memory_mib = float(str(info(client, "total_index_memory_sz_mb")))
    return {"value": seconds, "longest_wait_ms": 1000 * longest, "bytes_each": memory_mib * 2**20 / count}


def build_of_documents(count: int, turn: Turn) -> Figures:
    store_documents(turn.store, count)
    return build(turn.store, count, "ON", "JSON", "PREFIX", 1, "d:", *SCHEMA)


def median_ms(store: Store, count: int, words: Callable[[], Command]) -> float:
    """Returns the median time of searches that each find FOUND_COUNT documents."""
    times = []
    with store.client() as client:
        for _ in range(count):
            request = encode([("FT.SEARCH", "index", *words(), "DIALECT", 2)])
            sent_at = time.monotonic()
            client.socket.sendall(request)
            reply = client.read()
            times.append(time.monotonic() - sent_at)
            assert isinstance(reply, list)
            expect(reply[0], FOUND_COUNT)
    return 1000 * statistics.median(times)


def by_tag_and_range(count: int, turn: Turn) -> Figures:
    store = turn.store
    store.once("index", lambda: build_of_documents(count, turn))

    def words() -> Command:
        low = store.random.randrange(count - FOUND_COUNT * TAG_COUNT)
        return (f"@tag:{{t{store.random.randrange(TAG_COUNT)}}} @number:[{low} ({low + FOUND_COUNT * TAG_COUNT}]",)

    return {"value": median_ms(store, 1000, words)}


def nearest(count: int, turn: Turn) -> Figures:
    store = turn.store
    numbers = struct.pack(f"<{count + DIMENSION}f", *(store.random.random() for _ in range(count + DIMENSION)))

    def vector(start: int) -> str:
        return numbers[4 * start : 4 * (start + DIMENSION)].decode(errors=BINARY)

    store.once("vectors", lambda: store_all(store, (("HSET", f"v:{number}", "v", vector(number)) for number in range(count))))
    field = ("v", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", DIMENSION, "DISTANCE_METRIC", "COSINE")
    built = store.once("index", lambda: build(store, count, "PREFIX", 1, "v:", "SCHEMA", *field))
    query = f"*=>[KNN {FOUND_COUNT} @v $v]"
    own_ms = median_ms(store, 30, lambda: (query, "NOCONTENT", "PARAMS", 2, "v", vector(store.random.randrange(count))))
    python = output_of(TOP / "tests/clients/agents/run.sh", "--python").strip()
    numpy_ms = float(output_of(python, "-c", NUMPY, count, DIMENSION))
    return {"value": own_ms / numpy_ms, "own_ms": own_ms, "numpy_ms": numpy_ms, "bytes_each": built["bytes_each"]}


def writes(turn: Turn) -> Figures:
    request = ("json.set", "d:__rand_int__", "$", document(turn.store, "__rand_int__", 1))
    without = redis_benchmark_rate(turn, *request)["value"]
    with turn.store.client() as client:
        expect(client.call("FT.CREATE", "index", "ON", "JSON", *SCHEMA), "OK")
        while info(client, "indexing"):
            pass
        beside = redis_benchmark_rate(turn, *request)["value"]
        expect(client.call("FT.DROPINDEX", "index"), "OK")
    return {"value": beside / without, "beside": beside, "without": without}


def rows(settings: Settings) -> list[Row]:
    few, many = (max(2000, settings.scaled(count)) for count in (100_000, 1_000_000))
    measures: list[tuple[str, str, str, str, Callable[[Turn], Figures]]] = [
        ("search-100k", "a search by a tag and a range, for 10 of 100,000 documents, in ms", "ms", "few", partial(by_tag_and_range, few)),
        ("search-1m", "the same for 10 of a million", "ms", "many", partial(by_tag_and_range, many)),
        ("search-build", "building an index of a million documents, in s", "s", "many", partial(build_of_documents, many)),
        ("search-nearest", "the 10 nearest of 100,000 vectors of 768 numbers ÷ NumPy", "times", "vectors", partial(nearest, few)),
        ("search-writes", "`JSON.SET` beside an index of three fields ÷ without it", "times", "writes", writes),
    ]
    return [
        Row(name, title, unit, measure, replace(RINGCASK, purpose=f"search-{store}"), {}, is_new=True, has_fixed_turns=True)
        for name, title, unit, store, measure in measures
    ]
