"""The stores that are measured: Ringcask, Redis and Valkey, standalone or replicated.

Every server listens on a free port of 127.0.0.1, and keeps its files in the run's temporary folder.

Each peer promises what Ringcask promises in that row:

* Redis has `appendfsync always` where Ringcask syncs every write, and no persistence where Ringcask
  does not sync. It never rewrites its log during a turn, which favours it.
* Beside a cluster stands a Valkey with two replicas and `appendfsync always`. After each write or
  pipeline it gets `WAIT 2 0` and `WAITAOF 1 2 0`. The `WAIT` is for Valkey's benefit: `WAITAOF`
  alone often waits a second for a replica's next report.
* Beside a relaxed database stand two Valkeys without persistence. One has two replicas and gets
  `WAIT 2 0` after each write, and the other has none.
* Beside a `--cache` stands the first of these.
* The floor is no store, but a model that only replicates and syncs: see `kvbench floor --help`.
* Kvrocks is the peer for JSON documents. It has `rocksdb.write_options.sync yes`.
* Redis Stack is the peer for searches, without persistence. It is not from Redis's makers, so it
  runs only if $RINGCASK_REDIS_STACK names a script that starts it without privileges.
* For a failover Valkey has three Sentinels, and a new set of servers in each round.
"""

import json
import os
import random
import re
import shutil
import struct
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import Literal, TypeVar, cast

from processes import Arguments, Server, free_port, output_of
from resp import Client, expect, try_call
from settings import TOP, BenchError

T = TypeVar("T")

APPLICATION = "bench"
# No row gets near it, so nothing is evicted or refused. A cache of this size has the default form.
DATA_LEN_MAX = 2 * 2**30

REDIS_PERSISTENCE = {
    "always": ("--appendonly", "yes", "--appendfsync", "always"),
    "interval=1000": ("--appendonly", "yes", "--appendfsync", "everysec"),
    "never": ("--appendonly", "no"),
}


@dataclass(frozen=True)
class Spec:
    """Describes a store. Consecutive rows with equal specs share one running store."""

    kind: Literal["ringcask", "redis", "valkey", "kvrocks", "floor", "stack"]
    server_count: int = 1
    sync: Literal["always", "interval=1000", "never"] = "always"
    flags: tuple[str, ...] = ()
    ecs_flags: tuple[str, ...] = ()
    # The value of `CONFIG SET relaxed-databases`.
    relaxed_databases: str = ""
    # The kind of the application that clients use, as a flag of `kvclient app add`. Without one, they are plain.
    application: str = ""
    has_tls: bool = False
    under_callgrind: bool = False
    counts_allocations: bool = False
    # Rows that must not share a store with others give it a name.
    purpose: str = ""
    # The folder with Ringcask's programs, if they are not those of the run.
    programs: Path | None = None


RINGCASK = Spec("ringcask")
REDIS = Spec("redis")
CLUSTER = Spec("ringcask", 3)
PINNED = replace(CLUSTER, ecs_flags=("--pin", "0"))
QUEUE = replace(CLUSTER, application="--queue")
VALKEY = Spec("valkey", 3)
FLOOR = Spec("floor", 3)
KVROCKS = Spec("kvrocks")
STACK = Spec("stack")
STACK_SCRIPT = os.environ.get("RINGCASK_REDIS_STACK", "")


@cache
def peer_program(kind: str) -> str:
    if kind == "valkey":
        return output_of(TOP / "tests/clients/peers.sh", "valkey9").strip()
    if kind == "kvrocks":
        return output_of(TOP / "tests/clients/peers.sh", kind).strip()
    return "redis-server"


@cache
def preloaded_library(name: str, scratch: Path) -> Path:
    library = scratch / f"{name}.so"
    output_of("cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_name(f"{name}.c"))
    return library


def listening_port(server: Server) -> int:
    """Waits until one of Ringcask's programs listens."""
    find = re.compile(r"^listening 127\.0\.0\.1:(\d+)\n", re.MULTILINE).findall
    server.wait_until(lambda: find(server.output()))
    return int(find(server.output())[0])


class Store:
    """The processes of one store. `ports` are those that clients use: of Valkey, only the primary's."""

    def __init__(self, spec: Spec, programs: Path, scratch: Path) -> None:
        self.spec = spec
        self.programs = spec.programs or programs
        self.scratch = scratch
        self.folder = Path(tempfile.mkdtemp(prefix=spec.kind, dir=scratch))
        # What Valkey's clients must ask for after each write.
        self.waits_for_replicas = spec.kind == "valkey" and spec.server_count > 1
        self.waits_for_disks = self.waits_for_replicas and spec.sync == "always"
        self.servers: list[Server] = []
        self.ports: list[int] = []
        self.ecs: Server | None = None
        self.ecs_address = ""
        # The application's password, and the address that `app add` has printed.
        self.password = ""
        self.printed_address = ""
        # Chooses keys. With a fixed seed, all sides and all runs get the same requests.
        self.random = random.Random(0)
        self.remembered: dict[str, object] = {}

    def start(self) -> None:
        (self.folder / "delay").write_bytes(bytes(8))
        if self.spec.kind == "ringcask":
            self.start_ringcask()
        elif self.spec.kind == "kvrocks":
            self.start_kvrocks()
        elif self.spec.kind == "floor":
            self.start_floor()
        elif self.spec.kind == "stack":
            self.start_stack()
        else:
            self.start_peer()

    def stop(self) -> None:
        for server in [*self.servers, self.ecs]:
            if server:
                server.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start_ringcask(self) -> None:
        flags: list[object] = ["--sync", self.spec.sync, *self.spec.flags]
        if self.spec.has_tls:
            output_of(self.programs / "kvclient", "local", "certs", "--dir", self.folder)
            flags += ["--tls-cert", self.folder / "certs/server.pem", "--tls-key", self.folder / "certs/server.key"]
        if self.spec.server_count > 1:
            ecs_command = [self.programs / "ecs", "--port", 0, "--dir", self.folder / "ecs", *self.spec.ecs_flags]
            self.ecs = Server(ecs_command, self.folder / "ecs.log", {})
            self.ecs_address = f"127.0.0.1:{listening_port(self.ecs)}"
            flags += ["--bootstrap", self.ecs_address, "--stay"]
        for index in range(self.spec.server_count):
            server = self.launch([self.programs / "kvserver", "--dir", self.folder / str(index), "--log-level", "warn", *flags, "--port", 0])
            self.ports.append(listening_port(server))
            # A restarted server must have its old address.
            server.command[-1] = str(self.ports[-1])
        if ecs := self.ecs:
            ecs.wait_until(lambda: ecs.output().count(" registered") >= self.spec.server_count)
            self.wait_until_settled()
        if self.spec.relaxed_databases:
            with self.client() as client:
                expect(client.call("CONFIG", "SET", "relaxed-databases", self.spec.relaxed_databases), "OK")
        if self.spec.application:
            self.add_application(self.spec.application)

    def add_application(self, *flags: object) -> None:
        command = ("app", "add", APPLICATION, *flags, "--maxmemory", DATA_LEN_MAX, "--json")
        added = json.loads(output_of(self.programs / "kvclient", "-s", addresses(self.ports), *command))
        self.password = added["password"]
        self.printed_address = added["address"]
        self.wait_until_settled()

    def printed_port(self) -> int:
        return int(self.printed_address.rsplit(":", 1)[1]) if self.printed_address else self.ports[0]

    def master_port(self) -> int:
        """Returns the port of the server that Sentinel names: the primary, if the application is pinned."""
        if not self.password:
            return self.ports[0]
        with Client(self.ports[0]) as client:
            match client.call("SENTINEL", "get-master-addr-by-name", APPLICATION):
                case [_, str(port)]:
                    return int(port)
        raise BenchError("Sentinel names no master")

    def wait_until_settled(self) -> None:
        output_of(self.programs / "kvclient", "cluster", "--ecs", self.ecs_address, "health", "--settled", "--wait", 120)

    def start_peer(self) -> None:
        # A rewrite of the log would slow the peer down. A long script must not make it refuse others.
        flags: list[object] = ["--bind", "127.0.0.1", "--save", "", "--auto-aof-rewrite-percentage", 0, "--busy-reply-threshold", 600_000]
        flags += ["--repl-diskless-sync-delay", 0, *REDIS_PERSISTENCE[self.spec.sync], *self.spec.flags]
        for index in range(self.spec.server_count):
            port = free_port()
            (self.folder / str(index)).mkdir()
            server = self.launch([peer_program(self.spec.kind), "--port", port, "--dir", self.folder / str(index), *flags])
            server.wait_until(partial(try_call, port, "PING"))
            if index == 0:
                self.ports.append(port)
                flags += ["--replicaof", "127.0.0.1", port]
        if self.waits_for_replicas:
            with self.client() as client:
                self.servers[0].wait_until(lambda: str(client.call("INFO", "replication")).count("state=online") == 2)
                client.write("SET", "probe", 1)
                client.write("DEL", "probe")

    def start_kvrocks(self) -> None:
        port = free_port()
        server = self.launch([peer_program("kvrocks"), "--bind", "127.0.0.1", "--port", port, "--dir", self.folder / "0", "--rocksdb.write_options.sync", "yes"])
        server.wait_until(partial(try_call, port, "PING"))
        self.ports.append(port)

    def start_floor(self) -> None:
        command = [self.programs / "kvbench", "floor"]
        replicas = [self.launch([*command, self.folder / str(index), "--replica"]) for index in range(1, self.spec.server_count)]
        primary = self.launch([*command, self.folder / "0", "--replicas", addresses([listening_port(server) for server in replicas])])
        self.ports.append(listening_port(primary))

    def start_stack(self) -> None:
        port = free_port()
        server = self.launch([STACK_SCRIPT, "--bind", "127.0.0.1", "--port", port, "--save", ""])
        # By default it cuts an answer short after half a second.
        server.wait_until(partial(try_call, port, "FT.CONFIG", "SET", "TIMEOUT", 0))
        self.ports.append(port)

    def launch(self, command: Arguments) -> Server:
        variables = {}
        if self.spec.under_callgrind:
            files = [f"--callgrind-out-file={self.folder}/callgrind", f"--vgdb-prefix={self.folder}/vgdb"]
            command = ["valgrind", "--tool=callgrind", "--quiet", "--instr-atstart=no", "--compress-strings=no", *files, *command]
        else:
            names = ["syncs", "allocations"] if self.spec.counts_allocations else ["syncs"]
            variables = {"LD_PRELOAD": " ".join(str(preloaded_library(name, self.scratch)) for name in names), "SYNCS_DIR": str(self.folder)}
        self.servers.append(Server(command, self.folder / f"{self.spec.kind}{len(self.servers)}.log", variables))
        return self.servers[-1]

    def client(self) -> Client:
        return Client(self.ports[0], waits_for_disks=self.waits_for_disks)

    def once(self, name: str, work: Callable[[], T]) -> T:
        """Does the work at the first call with this name. Every call returns its result."""
        if name not in self.remembered:
            self.remembered[name] = work()
        return cast(T, self.remembered[name])

    def delay_syncs(self, delay_ms: float) -> None:
        # The servers have mapped the file, so it must not be truncated.
        with (self.folder / "delay").open("r+b") as file:
            file.write(struct.pack("Q", round(delay_ms * 1000)))

    def sync_counts(self) -> list[tuple[int, int]]:
        """Returns for each server its syncs so far, and the bytes that they covered."""
        return [struct.unpack("QQ", (self.folder / str(server.pid)).read_bytes()) for server in self.servers]

    def allocation_count(self) -> int:
        return int(struct.unpack("Q", (self.folder / "allocations").read_bytes())[0])

    def switch_count(self) -> int:
        """Returns the context switches of all servers, without the ECS."""
        return sum(server.switch_count() for server in self.servers)

    def cpu_seconds(self) -> float:
        """Returns the processor time of all servers, without the ECS."""
        return sum(server.cpu_seconds() for server in self.servers)


@contextmanager
def temporary(model: Store) -> Iterator[Store]:
    """Runs a new, empty store like `model`."""
    store = Store(model.spec, model.programs, model.scratch)
    try:
        store.start()
        yield store
    finally:
        store.stop()


def addresses(ports: list[int]) -> str:
    return ",".join(f"127.0.0.1:{port}" for port in ports)
