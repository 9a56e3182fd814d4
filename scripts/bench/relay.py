"""A relay that waits for Valkey's replicas on behalf of clients that cannot, such as Sidekiq.

It adds WAITAOF and a marker to the requests that it forwards, and holds their replies back until
the marker returns. Other stores get the same relay without the additions, so all pay for the hop.
"""

import select
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from resp import WAIT_FOR_DISKS, WAIT_FOR_DISKS_REPLY, connect, encode
from stores import Store

READ_LEN = 1 << 16
MARKER = "end-of-replies"
ADDED = encode([*WAIT_FOR_DISKS, ("ECHO", MARKER)])
ADDED_REPLY = WAIT_FOR_DISKS_REPLY + f"${len(MARKER)}\r\n{MARKER}\r\n".encode()
# Replies that stop for so long may be stuck. See `receive_replies`.
STALL_MS = 20
EMPTY_LINE = b"\r\n"


def first_request(data: bytes, start: int) -> tuple[bytes, int] | None:
    """Returns the command's name and the end of the request at `start`, if all of it is there."""
    name = b""
    try:
        offset = data.index(b"\n", start) + 1
        for _ in range(int(data[start + 1 : offset])):
            word_start = data.index(b"\n", offset) + 1
            offset = word_start + int(data[offset + 1 : word_start]) + 2
            name = name or data[word_start : offset - 2].upper()
    except ValueError:
        return None
    return (name, offset) if offset <= len(data) else None


def complete_len(data: bytes) -> int:
    """Returns the length of the whole requests. An open transaction does not count, or WAITAOF would be part of it."""
    offset = end = 0
    is_in_transaction = False
    while request := first_request(data, offset):
        name, offset = request
        is_in_transaction = name == b"MULTI" or (is_in_transaction and name not in (b"EXEC", b"DISCARD"))
        if not is_in_transaction:
            end = offset
    return end


def receive(connection: socket.socket) -> bytes:
    if data := connection.recv(READ_LEN):
        return data
    raise ConnectionError("closed")


def receive_replies(server: socket.socket) -> bytes:
    """Returns the replies before those of the additions.

    If Valkey 9.1.0 has read a request in two pieces behind one that blocks, it executes that request
    only when more bytes arrive. So when its replies stop, it gets an empty line, which has no reply.
    """
    readable = select.poll()
    readable.register(server, select.POLLIN)
    replies = receive(server)
    while not replies.endswith(ADDED_REPLY):
        if not readable.poll(STALL_MS):
            server.sendall(EMPTY_LINE)
        replies += receive(server)
    return replies.removesuffix(ADDED_REPLY)


def forward_and_wait(client: socket.socket, server: socket.socket) -> None:
    """Requests that arrive during one wait share the next, as they would in a good client."""
    requests = b""
    with suppress(OSError):
        while True:
            requests += receive(client)
            if end := complete_len(requests):
                server.sendall(requests[:end] + ADDED)
                requests = requests[end:]
                client.sendall(receive_replies(server))


def forward(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while True:
            target.sendall(receive(source))


def close(connection: socket.socket) -> None:
    """Closes a socket, and wakes the thread that waits for it."""
    with connection, suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def accept(listener: socket.socket, port: int, waits_for_disks: bool) -> None:
    with ExitStack() as connections, suppress(OSError):
        while True:
            client, _ = listener.accept()
            connections.callback(close, client)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server = connect(port)
            connections.callback(close, server)
            server.settimeout(None)
            if waits_for_disks:
                threading.Thread(target=forward_and_wait, args=(client, server), daemon=True).start()
            else:
                threading.Thread(target=forward, args=(client, server), daemon=True).start()
                threading.Thread(target=forward, args=(server, client), daemon=True).start()


@contextmanager
def relayed(store: Store) -> Iterator[list[int]]:
    """Yields a port for each of the store's."""
    with ExitStack() as listeners:
        ports = []
        for port in store.ports:
            listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
            thread = threading.Thread(target=accept, args=(listener, port, store.waits_for_disks), daemon=True)
            thread.start()
            listeners.callback(thread.join)
            listeners.callback(close, listener)
            ports.append(listener.getsockname()[1])
        yield ports
