#!/usr/bin/env python3
"""Writes the folders of a released cluster that is killed while it is busy.

    tests/released/make_busy.py BINARIES FOLDER [FLAG OF THE ECS...]

BINARIES is the folder of `kvserver` and `ecs` of that version, 0.1.6 or later. Clients transfer money between accounts in
different slots, and a fourth server joins. All processes get SIGKILL when slots have learners and votes are open.
FOLDER is new. It gets:

    ecs, server1 to server4   the folders of the processes
    transfers                 a line for each transfer: `CLIENT FROM TO AMOUNT acknowledged`, or `... unanswered`

Each transfer also increments the key `count<CLIENT>`, so a test can tell which of them have happened.
"""

import itertools
import json
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

ACCOUNT_COUNT = 40
CLIENT_COUNT = 6
# The transfers that are acknowledged before the fourth server starts. More would only make the folders larger.
TRANSFER_COUNT_MIN = 24
# The join may end before the kill.
TRY_COUNT_MAX = 20
WAIT_SECONDS_MAX = 30


def ask(address, request):
    """Sends a request of the line protocol, and returns the reply without its first word."""
    with socket.create_connection(address) as connection:
        connection.sendall(f"{request}\n".encode())
        return connection.makefile().readline().split(" ", 1)[1]


def figure(server, name):
    words = ask(server, "info").split()
    return int(words[words.index(name) + 1]) if name in words else 0


def slots(ecs):
    return json.loads(ask(ecs, "status"))["slots"]


def wait_until(condition):
    """Returns whether the condition comes true in time."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.002)
    return True


class Processes(ExitStack):
    """The processes of one release. They are killed together at the end of the `with`."""

    def __init__(self, binaries):
        super().__init__()
        self.binaries = binaries
        self.running = []

    def start(self, program, folder, *flags):
        """Starts a program, and returns its address."""
        command = [self.binaries / program, "--port", "0", "--dir", folder, "--log-level", "error", *flags]
        process = self.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        self.running.append(process)
        host, port = process.stdout.readline().split()[1].split(":")
        return host, int(port)

    def __exit__(self, *exception):
        for process in self.running:
            process.kill()
        return super().__exit__(*exception)


def execute(connection, commands):
    """Executes commands with integer replies in a transaction. Returns the first line of the reply to `EXEC`."""
    for command in ["MULTI", *commands, "EXEC"]:
        words = command.split()
        connection.write(f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words))
    connection.flush()
    reply = [connection.readline() for _ in range(len(commands) + 2)][-1]
    if reply.startswith("*"):
        for _ in commands:
            connection.readline()
    return reply


def transfer(client, server, lines):
    """Transfers money until the outcome of a transfer is unknown."""
    connection = socket.create_connection(server).makefile("rw", newline="")
    while True:
        source, target = random.sample(range(ACCOUNT_COUNT), 2)
        amount = random.randrange(1, 1_000_000)
        commands = [f"DECRBY account{source} {amount}", f"INCRBY account{target} {amount}", f"INCR count{client}"]
        try:
            reply = execute(connection, commands)
        except OSError:
            reply = ""
        if reply.startswith("-TRYAGAIN"):
            continue
        is_acknowledged = reply.startswith("*3")
        lines.append(f"{client} {source} {target} {amount} {'acknowledged' if is_acknowledged else 'unanswered'}\n")
        if not is_acknowledged:
            return


def kill_busy_cluster(binaries, folder, ecs_flags):
    lines = []
    with Processes(binaries) as processes:
        ecs = processes.start("ecs", folder / "ecs", "--slots", "16", *ecs_flags)
        flags = ["--bootstrap", f"{ecs[0]}:{ecs[1]}", "--stay", "--file-bytes", "64KiB", "--move-rate", "64KiB"]
        servers = [processes.start("kvserver", folder / f"server{number}", *flags) for number in [1, 2, 3]]
        assert wait_until(lambda: all(figure(server, "slots_readable") == 16 for server in servers))
        clients = zip(range(CLIENT_COUNT), itertools.cycle(servers))
        threads = [threading.Thread(target=transfer, args=[client, server, lines]) for client, server in clients]
        for thread in threads:
            thread.start()
        assert wait_until(lambda: len(lines) >= TRANSFER_COUNT_MIN)
        newcomer = processes.start("kvserver", folder / "server4", *flags)
        assert wait_until(lambda: figure(newcomer, "slots") > 0)
        assert wait_until(lambda: any(figure(server, "votes_open") > 0 for server in servers))
    for thread in threads:
        thread.join()
    (folder / "transfers").write_text("".join(lines))
    # These hold no data, and each start makes them anew.
    for path in [*folder.glob("*/LOCK"), *folder.glob("*/RESERVE")]:
        path.unlink()


def has_learners(binaries, folder):
    with tempfile.TemporaryDirectory() as work, Processes(binaries) as processes:
        ecs = processes.start("ecs", shutil.copytree(folder / "ecs", Path(work) / "ecs"))
        return slots(ecs)["with_learner"] > 0


def main():
    if len(sys.argv) < 3 or Path(sys.argv[2]).exists():
        sys.exit(__doc__)
    binaries = Path(sys.argv[1])
    folder = Path(sys.argv[2])
    for _ in range(TRY_COUNT_MAX):
        folder.mkdir()
        kill_busy_cluster(binaries, folder, sys.argv[3:])
        if has_learners(binaries, folder):
            return
        shutil.rmtree(folder)
    sys.exit("each join has ended before the kill")


if __name__ == "__main__":
    main()
