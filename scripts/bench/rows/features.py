"""What do TLS, notifications and the scrub cost? A standalone server has the feature, and its peer has not."""

import signal
import socket
import threading
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial

from resp import Client, expect
from results import Figures
from row import PER_SECOND, Row, Turn
from rows.standalone import SET, line_rate, resp_rate
from settings import Settings
from stores import RINGCASK

NOTIFYING = "notifications"
KEY_COUNT = 100_000
SCRUB_KEY_COUNT = 200_000


def discard_messages(subscriber: Client) -> None:
    with suppress(OSError, ValueError):
        while subscriber.socket.recv(1 << 20):
            # Large reads leave the processors to the server and the client.
            time.sleep(0.002)


def notified_rate(turn: Turn) -> Figures:
    """The server announces everything, and one subscriber hears each event."""
    if turn.store.spec.purpose != NOTIFYING:
        return resp_rate(SET, 16, turn)
    with turn.store.client() as client, turn.store.client() as subscriber:
        client.call("CONFIG", "SET", "notify-keyspace-events", "KEA")
        subscriber.call("PSUBSCRIBE", "__keyevent@*")
        threading.Thread(target=discard_messages, args=(subscriber,), daemon=True).start()
        figures = resp_rate(SET, 16, turn)
        # A subscriber that falls behind is disconnected, and would cost nothing.
        expect(client.call("PUBSUB", "NUMPAT"), 1)
        subscriber.socket.shutdown(socket.SHUT_RDWR)
    return figures


def scrubbed_rate(mix: str, depth: int, turn: Turn) -> Figures:
    """Pauses the server between its turns, or its scrub would slow the other side down too."""
    process = turn.store.servers[0].process
    process.send_signal(signal.SIGCONT)
    figures = line_rate(mix, depth, SCRUB_KEY_COUNT, 1000, turn)
    process.send_signal(signal.SIGSTOP)
    return figures


def rows(_: Settings) -> list[Row]:
    plain = {"without": RINGCASK}
    tls = replace(RINGCASK, has_tls=True)
    scrubbing = replace(RINGCASK, flags=("--scrub-interval-s", "1"))
    never_scrubbing = {"without": replace(RINGCASK, flags=("--scrub-interval-s", "0"))}
    return [
        Row("cost-tls-get-1", "TLS: get", PER_SECOND, partial(line_rate, "get", 1, KEY_COUNT, 100), tls, plain),
        Row("cost-tls-set-16", "TLS: put, depth 16", PER_SECOND, partial(line_rate, "set", 16, KEY_COUNT, 100), tls, plain),
        Row("cost-events-set-16", "notifications: `SET`, depth 16", PER_SECOND, notified_rate, replace(RINGCASK, purpose=NOTIFYING), plain),
        *(
            Row(f"cost-scrub-{mix}", title, PER_SECOND, partial(scrubbed_rate, mix, depth), scrubbing, never_scrubbing, is_new=True)
            for mix, depth, title in [("get", 16, "the scrub: get of 1 KB, depth 16"), ("set", 1, "the scrub: put of 1 KB")]
        ),
    ]
