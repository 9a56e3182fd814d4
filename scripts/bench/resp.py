"""A small client of Redis's protocol, for setting up and for single requests."""

import socket
from collections.abc import Iterable
from typing import Self

from settings import BenchError

REPLY_SECONDS_MAX = 120
# With this handler a reply that is not text, such as that of DUMP, can be sent again.
BINARY = "surrogateescape"

Reply = str | int | None | list["Reply"]
Command = tuple[object, ...]

# These make a Valkey with two replicas promise what a cluster of three promises. A replica answers
# the first question before it has synced, and by itself reports again only once a second. So
# WAITAOF alone often waits a second, and after WAIT it asks at the right time.
WAIT_FOR_DISKS: tuple[Command, ...] = (("WAIT", 2, 0), ("WAITAOF", 1, 2, 0))
WAIT_FOR_DISKS_REPLY = b":2\r\n*2\r\n:1\r\n:2\r\n"
# With this one, the replicas have a write in their memory.
WAIT_FOR_REPLICAS: tuple[Command, ...] = (("WAIT", 2, 0),)
WAIT_FOR_REPLICAS_REPLY = b":2\r\n"


def encode(commands: Iterable[Command]) -> bytes:
    parts = []
    for command in commands:
        parts.append(b"*%d\r\n" % len(command))
        for word in command:
            data = str(word).encode(errors=BINARY)
            parts.append(b"$%d\r\n%b\r\n" % (len(data), data))
    return b"".join(parts)


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), REPLY_SECONDS_MAX)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


class Client:
    """A connection. An error reply raises BenchError."""

    def __init__(self, port: int, *, waits_for_disks: bool = False) -> None:
        self.socket = connect(port)
        self.input = self.socket.makefile("rb")
        self.waits_for_disks = waits_for_disks

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def call(self, *words: object) -> Reply:
        self.socket.sendall(encode([words]))
        return self.read()

    def write(self, *words: object) -> Reply:
        """Calls a command that writes, and returns when the write is as safe as the store makes it."""
        if not self.waits_for_disks:
            return self.call(*words)
        self.socket.sendall(encode([words, *WAIT_FOR_DISKS]))
        reply = self.read()
        expect([self.read(), self.read()], [2, [1, 2]])
        return reply

    def read(self) -> Reply:
        line = self.input.readline().decode()
        kind, rest = line[:1], line[1:-2]
        match kind:
            case "+":
                return rest
            case ":":
                return int(rest)
            case "$" | "*" if rest == "-1":
                return None
            case "$":
                return self.input.read(int(rest) + 2)[:-2].decode(errors=BINARY)
            case "*":
                return [self.read() for _ in range(int(rest))]
        raise BenchError(f"the server replied {line!r}" if line else "the server closed the connection")


def try_call(port: int, *words: object) -> Reply:
    """Returns the reply, or None if the server is not ready."""
    try:
        with Client(port) as client:
            return client.call(*words)
    except (OSError, BenchError):
        return None


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise BenchError(f"expected {expected!r:.80}, found {found!r:.80}")
