"""Runs a workload on many connections from one thread, and checks every reply.

Unlike kvbench and redis-benchmark, this client can wait for Valkey's replicas after each write. A
request is encoded once and a reply is matched as a whole, so that Python does little for each.
"""

import itertools
import random
import re
import select
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Self

from resp import REPLY_SECONDS_MAX, WAIT_FOR_DISKS, WAIT_FOR_DISKS_REPLY, WAIT_FOR_REPLICAS, WAIT_FOR_REPLICAS_REPLY, Client, Command, connect, encode
from settings import BenchError
from stores import Store
from workloads import NEXT, OK, PREFIX, RANDOM, SAME, Step, Workload

FILL_DEPTH = 500
READ_LEN = 1 << 16
MARKS = re.compile(f"{RANDOM}|{SAME}|{NEXT}".encode())
# An error or a nil has fewer lines than the reply that was expected.
ERROR_OR_NIL = re.compile(rb"^[$*]?-", re.MULTILINE)


class Exchange:
    """A step that is ready to be sent, `depth` times in one pipeline."""

    def __init__(self, step: Step, depth: int, prefix: str, key_count: int, store: Store) -> None:
        request = encode(step.commands).replace(PREFIX.encode(), prefix.encode()) * depth
        pattern = OK * len(step.commands) if store.spec.kind == "floor" else step.replies
        replies = f"(?:{pattern}){{{depth}}}".encode()
        self.line_count = pattern.count(r"\r\n") * depth
        if step.is_write and store.waits_for_replicas:
            wait, reply = (WAIT_FOR_DISKS, WAIT_FOR_DISKS_REPLY) if store.waits_for_disks else (WAIT_FOR_REPLICAS, WAIT_FOR_REPLICAS_REPLY)
            request += encode(wait)
            replies += re.escape(reply)
            self.line_count += reply.count(b"\n")
        self.marks = [mark.decode() for mark in MARKS.findall(request)]
        self.template = MARKS.sub(b"%08d", request.replace(b"%", b"%%"))
        self.replies = re.compile(replies)
        self.key_count = key_count
        self.counter = itertools.count()
        self.random = store.random

    def numbers(self) -> Iterator[int]:
        number = 0
        for mark in self.marks:
            if mark == RANDOM:
                number = int(self.random.random() * self.key_count)
            yield next(self.counter) if mark == NEXT else number

    def request(self) -> bytes:
        return self.template % tuple(self.numbers())

    def is_answered(self, received: bytes) -> bool:
        if received.count(b"\n") < self.line_count and not ERROR_OR_NIL.search(received):
            return False
        if not self.replies.fullmatch(received):
            error = ERROR_OR_NIL.search(received)
            raise BenchError(f"wrong reply: {received[error.start() if error else 0 :]!r:.200}")
        return True


class Connection:
    """A socket, and the operation that is under way on it."""

    def __init__(self, port: int, setup: list[Command]) -> None:
        self.socket = connect(port)
        for command in setup:
            self.socket.sendall(encode([command]))
            if self.socket.recv(READ_LEN) != b"+OK\r\n":
                raise BenchError(f"{command[0]} failed")
        # With a time-out, Python polls before each call. The loop has its own.
        self.socket.settimeout(None)
        self.step_index = 0
        self.received = b""
        self.begun_at = 0.0


@dataclass(frozen=True)
class Outcome:
    seconds: float
    # In seconds, one for each operation.
    latencies: list[float]


def new_prefix(*, is_tag: bool = False) -> str:
    name = random.randbytes(6).hex()
    return f"{{{name[:9]}}}:" if is_tag else f"{name[:11]}:"


class Load:
    """Connections that are spread over `ports`. They are open, and the workload's keys are filled."""

    def __init__(
        self,
        store: Store,
        workload: Workload,
        *,
        ports: list[int] | None = None,
        connection_count: int = 1,
        depth: int = 1,
        prefix: str = "",
        database: int = 0,
    ) -> None:
        ports = ports or store.ports[:1]
        prefix = prefix or new_prefix()
        assert len(prefix) == len(PREFIX)
        # Only databases above 0 place keys by their tags.
        if "{" in prefix:
            database = max(database, 1)
        setup: list[Command] = [("AUTH", store.password)] if store.password else []
        setup.append(("SELECT", database))
        for port in ports:
            with Client(port) as client:
                for command in [*setup, *(("SCRIPT", "LOAD", script) for script in workload.scripts)]:
                    client.call(*command)
        connections = [Connection(port, setup) for port in itertools.islice(itertools.cycle(ports), connection_count)]
        self.connections = {connection.socket.fileno(): connection for connection in connections}
        self.poll = select.epoll()
        for descriptor in self.connections:
            self.poll.register(descriptor, select.EPOLLIN)
        if workload.fill:
            fill_depth = min(FILL_DEPTH, workload.key_count)
            self.exchanges = [Exchange(workload.fill, fill_depth, prefix, workload.key_count, store)]
            self.run(count=-(-workload.key_count // fill_depth))
        self.exchanges = [Exchange(step, depth, prefix, workload.key_count, store) for step in workload.steps]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.poll.close()
        for connection in self.connections.values():
            connection.socket.close()

    def run(self, *, seconds: float = float("inf"), count: float = float("inf")) -> Outcome:
        """Begins operations until either limit is reached, and waits for the last of them."""
        latencies: list[float] = []
        begun_count = 0
        begun_at = time.perf_counter()
        idle = list(self.connections.values())
        while True:
            while idle and begun_count < count and (begun_count == 0 or time.perf_counter() - begun_at < seconds):
                self.send(idle.pop(), 0)
                begun_count += 1
            if len(latencies) == begun_count:
                return Outcome(time.perf_counter() - begun_at, latencies)
            events = self.poll.poll(REPLY_SECONDS_MAX)
            if not events:
                raise BenchError(f"no reply for {REPLY_SECONDS_MAX} s")
            for descriptor, _ in events:
                connection = self.connections[descriptor]
                if self.receive(connection):
                    latencies.append(time.perf_counter() - connection.begun_at)
                    idle.append(connection)

    def send(self, connection: Connection, step_index: int) -> None:
        request = self.exchanges[step_index].request()
        if step_index == 0:
            connection.begun_at = time.perf_counter()
        connection.step_index = step_index
        connection.received = b""
        connection.socket.sendall(request)

    def receive(self, connection: Connection) -> bool:
        """Reads what has arrived, and sends the next step if it is due. Returns whether the operation has ended."""
        data = connection.socket.recv(READ_LEN)
        if not data:
            raise BenchError("the server closed the connection")
        connection.received += data
        if not self.exchanges[connection.step_index].is_answered(connection.received):
            return False
        if connection.step_index + 1 == len(self.exchanges):
            return True
        self.send(connection, connection.step_index + 1)
        return False
