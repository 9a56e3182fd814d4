# What the Python clients share: the settings and actions that run.sh describes.
import os
import sys
import time
from collections.abc import Callable

ADDRESSES = os.environ["SENTINELS"].split()
TLS_CA = os.environ.get("TLS_CA")
OPTIONS: dict[str, object] = {}
if TLS_CA:
    OPTIONS.update(username=os.environ["REDIS_USER"], password=os.environ["REDIS_PASSWORD"])
    OPTIONS.update(ssl=True, ssl_ca_certs=TLS_CA)


def log(name: str) -> None:
    with open(os.environ["JOB_LOG"], "a") as file:
        file.write(f"{name} {time.time()}\n")


def send_all(send: Callable[[str], object], *errors: type[Exception]) -> None:
    for name in map(str.strip, sys.stdin):
        while True:
            try:
                send(name)
                break
            except errors as error:
                print(repr(error), file=sys.stderr)
                time.sleep(0.05)
