"""The connections of the wide table to one store. They execute operations, and check each reply."""

import itertools
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

from resp import WAIT_FOR_DISKS, Client, Command, Reply, encode, expect
from results import OURS
from settings import BenchError, Settings
from stores import Store
from wide.case import DATABASE_COUNT, Case, Operation
from wide.checks import matches
from wide.forms import Form
from wide.inputs import Data

# So few replies fit into the socket's buffer while the client still sends.
UNMEASURED_DEPTH = 100
ENCODED_WAIT = encode(WAIT_FOR_DISKS)
# Valkey stalls if it reads WAITAOF in two pieces, as relay.py explains. So after a longer request
# the wait follows the replies.
VALKEY_READ_LEN = 16_000
# A store without users takes any password for the user `default`.
ANY_PASSWORD = "unused"


class Session:
    def __init__(self, store: Store, form: Form, settings: Settings) -> None:
        self.store = store
        self.is_peer = store.spec.kind != OURS
        if form.flag and not self.is_peer:
            store.add_application(form.flag, "--databases", DATABASE_COUNT)
        self.data = Data(settings, self.send, store.password or ANY_PASSWORD)
        self.clients: list[Client] = []
        self.subscriber: Client | None = None
        self.operation_count = 0

    def connect(self, port: int) -> Client:
        client = Client(port)
        expect(client.call("AUTH", "default", self.data.password), "OK")
        return client

    @contextmanager
    def connected(self, case: Case) -> Iterator[None]:
        """Opens a new connection to each server, so that no case finds another's state."""
        with ExitStack() as stack:
            self.clients = [stack.enter_context(self.connect(port)) for port in self.store.ports]
            for client in self.clients:
                expect(client.call("SELECT", case.database()), "OK")
                for script in case.scripts:
                    if script.startswith("#!"):
                        client.call("FUNCTION", "LOAD", "REPLACE", script)
                    else:
                        client.call("SCRIPT", "LOAD", script)
            self.subscriber = None
            if case.subscription:
                self.subscriber = stack.enter_context(self.connect(self.store.ports[0]))
                self.subscriber.call(*case.subscription.split())
            yield

    def send(self, commands: Iterable[Command]) -> Reply:
        """Sends commands that are not measured, and returns the last reply."""
        client = self.clients[0]
        reply = None
        rest = iter(commands)
        while chunk := list(itertools.islice(rest, UNMEASURED_DEPTH)):
            client.socket.sendall(encode(chunk))
            for _ in chunk:
                reply = client.read()
        # Replicas that lag would do this work in the next turn.
        if self.store.waits_for_replicas:
            expect(client.call("WAIT", 2, 0), 2)
        return reply

    def execute(self, case: Case, operation: Operation) -> None:
        """Operations go to the servers in turn, as behind a load balancer."""
        index = self.operation_count % len(self.clients)
        self.operation_count += 1
        if case.connects:
            with self.connect(self.store.ports[index]) as client:
                self.exchange(client, operation)
        else:
            self.exchange(self.clients[index], operation)
        if self.subscriber:
            message = self.subscriber.read()
            expect(message[-1] if isinstance(message, list) else message, operation.inputs.value)

    def exchange(self, client: Client, operation: Operation) -> None:
        for step, commands in zip(operation.steps, operation.requests, strict=True):
            waits = step.is_write and self.store.waits_for_disks
            request = encode(commands)
            wait = ENCODED_WAIT if waits else b""
            is_one_piece = len(request) + len(wait) <= VALKEY_READ_LEN
            client.socket.sendall(request + wait if is_one_piece else request)
            for command, expected in zip(commands, step.replies, strict=True):
                reply = client.read()
                if not matches(reply, expected, operation.inputs):
                    raise BenchError(f"wrong reply to {command[0]}: {reply!r:.120}")
            if waits:
                if not is_one_piece:
                    client.socket.sendall(wait)
                expect([client.read(), client.read()], [2, [1, 2]])
