"""Moves money between 20 accounts on several connections, for two_sites.sh, until there is a file `stop`.

The file `address` has the application's address, which is read again after each error.
The name of each transfer that was acknowledged is appended to the file `acknowledged`.
"""

import random
import socket
import ssl
import threading
import time
import uuid
from pathlib import Path
from urllib.parse import urlsplit

ACCOUNTS = [f"account:{number}" for number in range(20)]
CONNECTION_COUNT = 4
OPEN = "for _, key in ipairs(KEYS) do redis.call('set', key, 1000, 'nx') end return 1"
TRANSFER = """
redis.call('decrby', KEYS[1], ARGV[1])
redis.call('incrby', KEYS[2], ARGV[1])
return redis.call('sadd', KEYS[3], ARGV[2])
"""


def ask(link, *words):
    """Sends a command, and raises an OSError unless it succeeds."""
    encoded = [str(word).encode() for word in words]
    link.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in encoded))
    link.flush()
    reply = link.readline()
    if reply not in (b"+OK\r\n", b":1\r\n"):
        raise OSError(reply)


def transfer_until_stop():
    address = urlsplit(Path("address").read_text().strip())
    context = ssl.create_default_context(cafile="prod/ca.pem")
    plain = socket.create_connection((address.hostname, address.port), timeout=20)
    with context.wrap_socket(plain, server_hostname=address.hostname) as secure, secure.makefile("rwb") as link:
        ask(link, "AUTH", address.username, address.password)
        if not Path("acknowledged").stat().st_size:
            ask(link, "EVAL", OPEN, len(ACCOUNTS), *ACCOUNTS)
        while not Path("stop").exists():
            name = uuid.uuid4().hex
            ask(link, "EVAL", TRANSFER, 3, *random.sample(ACCOUNTS, 2), "transfers", random.randint(1, 99), name)
            with open("acknowledged", "a") as log:
                log.write(name + "\n")
            time.sleep(0.01)


def work():
    while not Path("stop").exists():
        try:
            transfer_until_stop()
        except OSError:
            time.sleep(0.1)


for _ in range(CONNECTION_COUNT):
    threading.Thread(target=work).start()
