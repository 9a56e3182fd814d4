"""A bucket of S3 on this machine, behind a relay that delays each request."""

import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from processes import Server, free_port, output_of
from settings import TOP

READ_LEN = 1 << 16
REQUEST_STARTS = (b"GET /", b"HEAD /", b"PUT /", b"POST /", b"DELETE /")


def forward(source: socket.socket, target: socket.socket, delay_seconds: float) -> None:
    with suppress(OSError):
        while data := source.recv(READ_LEN):
            if data.startswith(REQUEST_STARTS):
                time.sleep(delay_seconds)
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def bucket(folder: Path, delay_seconds: float) -> Iterator[str]:
    """Serves the files of `folder/bucket`, and returns that bucket's name for rclone."""
    (folder / "bucket").mkdir(parents=True, exist_ok=True)
    port = free_port()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                threading.Thread(target=forward, args=(self.request, upstream, delay_seconds), daemon=True).start()
                forward(upstream, self.request, 0)

    program = output_of(TOP / "tests/operations/remotes/s3-rclone.sh").strip()
    command = [program, "serve", "s3", folder, "--auth-key=key,secret", "--config=/dev/null", f"--addr=127.0.0.1:{port}"]
    server = Server(command, folder.with_suffix(".log"), {})
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay, bind_and_activate=False) as relay:
        # A backlog opens 32 connections at once.
        relay.request_queue_size = 128
        relay.daemon_threads = True
        relay.server_bind()
        relay.server_activate()
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            server.wait_until(lambda: is_listening(port))
            endpoint = f"http://127.0.0.1:{relay.server_address[1]}"
            yield f":s3,provider=Other,access_key_id=key,secret_access_key=secret,endpoint='{endpoint}':bucket"
        finally:
            relay.shutdown()
            server.stop()
