# What the Python queues share. run.sh describes a backlog.
import os
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

URL = os.environ["REDIS_URL"]
JOB_COUNT = int(os.environ["JOB_COUNT"])
# It is random, because RQ compresses its jobs.
PAYLOAD = secrets.token_urlsafe(1125)
WAIT_SECONDS_MAX = 600


def run_phases(*phases: Callable[[], None]) -> None:
    # An exception also ends the workers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    for phase in phases:
        begun_at = time.monotonic()
        phase()
        print(f"{phase.__name__} {time.monotonic() - begun_at:.2f}", flush=True)


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_done():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.1)


@contextmanager
def running(*command: str) -> Iterator[None]:
    """Runs a worker, and kills it at the end."""
    with subprocess.Popen(command, stdout=sys.stderr) as process:
        try:
            yield
            assert process.poll() is None, "the worker has ended"
        finally:
            process.kill()
