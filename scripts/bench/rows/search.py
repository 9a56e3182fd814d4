"""How quick are the searches of one server, and what does an index cost?

A document has 1 KB of JSON. Its index has a tag of 100 values, a number, and a text of 10 words of 20,000.
A search asks for one tag and a range that leaves 10 documents, and gets them whole. An aggregation
counts the documents of each tag and averages their numbers. Its fields are SORTABLE, which Redis needs to be quick.
Each time also has `cpu_ms` or `cpu_s`, the server's processor time, which a busy machine disturbs less.

The goals: 1 ms for that search at both sizes; 1.2 times NumPy's time on one thread for the nearest vectors;
0.8 of the writes without an index; 20 s for a build of a million, in which no other request waits 50 ms.
No row is to be slower than in Redis Stack, whose HNSW finds only a part of the nearest vectors: its `recall`.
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
from stores import RINGCASK, STACK, STACK_SCRIPT, Spec, Store
from tools import redis_benchmark_rate

TAG_COUNT = 100
WORD_COUNT = 20_000
DIMENSION = 768
FOUND_COUNT = 10
DOCUMENTS = ("ON", "JSON", "PREFIX", 1, "d:")
SCHEMA = ("SCHEMA", "$.tag", "AS", "tag", "TAG", "$.number", "AS", "number", "NUMERIC", "$.title", "AS", "title", "TEXT")
SORTABLE_SCHEMA = ("SCHEMA", "$.tag", "AS", "tag", "TAG", "SORTABLE", "$.number", "AS", "number", "NUMERIC", "SORTABLE")
PIPELINE = ("GROUPBY", 1, "@tag", "REDUCE", "COUNT", 0, "AS", "count", "REDUCE", "AVG", 1, "@number", "AS", "mean")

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
        cpu_before = store.cpu_seconds()
        expect(client.call("FT.CREATE", "index", *definition), "OK")
        longest = 0.0
        while info(watcher, "indexing"):
            for _ in range(100):
                sent_at = time.monotonic()
                client.call("SET", "bystander", "x")
                longest = max(longest, time.monotonic() - sent_at)
        seconds = time.monotonic() - begun_at
        cpu_s = store.cpu_seconds() - cpu_before
        expect(info(client, "num_docs"), count)
        memory_mib = float(str(info(client, "total_index_memory_sz_mb")))
    return {"value": seconds, "cpu_s": cpu_s, "longest_wait_ms": 1000 * longest, "bytes_each": memory_mib * 2**20 / count}


def build_of_documents(count: int, turn: Turn) -> Figures:
    store_documents(turn.store, count)
    turn.store.remembered.pop("definition", None)
    return ensure_index(turn.store, count, *DOCUMENTS, *SCHEMA)


def ensure_index(store: Store, count: int, *definition: object) -> Figures:
    """Builds the index, unless the last row has left it."""
    if store.remembered.get("definition") != definition:
        store.remembered.pop("index", None)
        store.remembered["definition"] = definition
    return store.once("index", lambda: build(store, count, *definition))


def timed(store: Store, count: int, command: Callable[[], Command], total: int) -> Figures:
    """Returns the median time of commands whose replies begin with `total`."""
    times = []
    cpu_before = store.cpu_seconds()
    with store.client() as client:
        for _ in range(count):
            request = encode([(*command(), "DIALECT", 2)])
            sent_at = time.monotonic()
            client.socket.sendall(request)
            reply = client.read()
            times.append(time.monotonic() - sent_at)
            assert isinstance(reply, list)
            expect(reply[0], total)
    return {"value": 1000 * statistics.median(times), "cpu_ms": 1000 * (store.cpu_seconds() - cpu_before) / count}


def by_tag_and_range(count: int, turn: Turn) -> Figures:
    store = turn.store
    store_documents(store, count)
    ensure_index(store, count, *DOCUMENTS, *SCHEMA)

    def search() -> Command:
        low = store.random.randrange(count - FOUND_COUNT * TAG_COUNT)
        return ("FT.SEARCH", "index", f"@tag:{{t{store.random.randrange(TAG_COUNT)}}} @number:[{low} ({low + FOUND_COUNT * TAG_COUNT}]")

    return timed(store, 1000, search, FOUND_COUNT)


def aggregation(count: int, turn: Turn) -> Figures:
    store_documents(turn.store, count)
    ensure_index(turn.store, count, *DOCUMENTS, *SORTABLE_SCHEMA)
    return timed(turn.store, 5, lambda: ("FT.AGGREGATE", "index", "*", *PIPELINE), TAG_COUNT)


def index_vectors(store: Store, count: int, algorithm: str) -> tuple[Figures, Callable[[int], Command]]:
    """Returns the figures of the build, and a function that makes the search for one of the vectors."""
    numbers = store.once("numbers", lambda: struct.pack(f"<{count + DIMENSION}f", *(store.random.random() for _ in range(count + DIMENSION))))

    def vector(start: int) -> str:
        return numbers[4 * start : 4 * (start + DIMENSION)].decode(errors=BINARY)

    store.once("vectors", lambda: store_all(store, (("HSET", f"v:{number}", "v", vector(number)) for number in range(count))))
    field = ("v", "VECTOR", algorithm, 6, "TYPE", "FLOAT32", "DIM", DIMENSION, "DISTANCE_METRIC", "COSINE")
    built = ensure_index(store, count, "PREFIX", 1, "v:", "SCHEMA", *field)
    return built, lambda number: ("FT.SEARCH", "index", f"*=>[KNN {FOUND_COUNT} @v $v]", "NOCONTENT", "PARAMS", 2, "v", vector(number))


def nearest(count: int, turn: Turn) -> Figures:
    store = turn.store
    built, search = index_vectors(store, count, "FLAT")
    own = timed(store, 30, lambda: search(store.random.randrange(count)), FOUND_COUNT)
    python = output_of(TOP / "tests/clients/agents/run.sh", "--python").strip()
    numpy_ms = float(output_of(python, "-c", NUMPY, count, DIMENSION))
    return {"value": own["value"] / numpy_ms, "own_ms": own["value"], "cpu_ms": own["cpu_ms"], "numpy_ms": numpy_ms, "bytes_each": built["bytes_each"]}


def nearest_by_hnsw(count: int, turn: Turn) -> Figures:
    store = turn.store

    def found_with(algorithm: str) -> set[tuple[int, str]]:
        _, search = index_vectors(store, count, algorithm)
        with store.client() as client:
            replies = [client.call(*search(number), "DIALECT", 2) for number in range(30)]
        return {(number, str(key)) for number, reply in enumerate(replies) if isinstance(reply, list) for key in reply[1:]}

    exact = store.once("exact", lambda: found_with("FLAT"))
    recall = len(found_with("HNSW") & exact) / len(exact)
    built, search = index_vectors(store, count, "HNSW")
    return {**timed(store, 30, lambda: search(store.random.randrange(count)), FOUND_COUNT), "recall": recall, "build_s": built["value"]}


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
        ("search-group-100k", "an aggregation that groups 100,000 documents by a tag, in ms", "ms", "few", partial(aggregation, few)),
        ("search-1m", "the same for 10 of a million", "ms", "many", partial(by_tag_and_range, many)),
        ("search-build", "building an index of a million documents, in s", "s", "many", partial(build_of_documents, many)),
        ("search-group-1m", "an aggregation that groups a million documents by a tag, in ms", "ms", "many", partial(aggregation, many)),
        ("search-nearest", "the 10 nearest of 100,000 vectors of 768 numbers ÷ NumPy", "times", "vectors", partial(nearest, few)),
        ("search-hnsw", "the 10 nearest of 100,000 vectors of 768 numbers with HNSW, in ms", "ms", "vectors", partial(nearest_by_hnsw, few)),
        ("search-writes", "`JSON.SET` beside an index of three fields ÷ without it", "times", "writes", writes),
    ]

    def peers(store: str) -> dict[str, Spec]:
        # Its writes are not synced, so their ratio means something else.
        return {"stack": replace(STACK, purpose=store)} if STACK_SCRIPT and store != "writes" else {}

    return [
        Row(name, title, unit, measure, replace(RINGCASK, purpose=f"search-{store}"), peers(store), is_new=True, has_fixed_turns=True)
        for name, title, unit, store, measure in measures
    ]
