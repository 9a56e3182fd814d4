# What the Python queues share: the job, and the actions that run.sh describes.
#
# A queue's module has WORKER, the command line of its worker; send(name, delay), which returns a handle; and result(handle).
import importlib
import os
import sys
import time
from pathlib import Path

DELAY_SECONDS = 3
RESULT_SECONDS = 120
URL = os.environ["REDIS_URL"]


def perform(name):
    log = Path(os.environ["JOB_LOG"])
    with log.open("a") as file:
        file.write(f"{name} {time.time()}\n")
    if name == "flaky" and log.read_text().count("flaky") == 1:
        raise RuntimeError("the first run fails")
    return name.upper()


def main(module, action):
    queue = importlib.import_module(module)
    if action == "work":
        os.execvp(queue.WORKER[0], queue.WORKER)
    handles = {}
    for name in map(str.strip, sys.stdin):
        sent_at = time.time()
        handle = queue.send(name, DELAY_SECONDS if name == "delayed" else None)
        print(f"{name} {sent_at}\n", end="", flush=True)
        if action == "call":
            handles[name] = handle
    for name, handle in handles.items():
        result = queue.result(handle)
        assert result == name.upper(), f"the result of {name} is {result!r}"


if __name__ == "__main__":
    main(*sys.argv[1:])
