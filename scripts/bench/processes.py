"""Child processes: starts them, reads their counters, and leaves none behind."""

import ctypes
import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from auxv import refuse_get_auxv
from settings import BenchError

# Long enough to load millions of keys. A client that takes longer hangs.
RUN_SECONDS_MAX = 900
START_SECONDS_MAX = 180
POLL_SECONDS = 0.01
PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None)

Arguments = Sequence[object]


def die_with_parent() -> None:
    """Has the kernel kill this child even if the benchmark gets SIGKILL."""
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def environment(additions: Mapping[str, str]) -> dict[str, str]:
    """Returns this process's variables without those that would redirect or configure a child."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("RINGCASK_", "REDIS", "AWS_"))}
    return kept | dict(additions)


class Server:
    """A process that runs until it is stopped, and writes all its output to `log`."""

    def __init__(self, command: Arguments, log: Path, variables: Mapping[str, str]) -> None:
        self.command = [str(word) for word in command]
        self.log = log
        self.variables = variables
        self.start()

    def start(self) -> None:
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment(self.variables),
                process_group=0,
                preexec_fn=self.prepare_child,  # noqa: PLW1509 (threads run only during a turn)
            )
        self.pid = self.process.pid

    def prepare_child(self) -> None:
        die_with_parent()
        if self.command[0] == "valgrind":
            refuse_get_auxv()

    def stop(self, number: signal.Signals = signal.SIGKILL) -> None:
        self.process.send_signal(number)
        self.process.wait(START_SECONDS_MAX)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Waits for the condition while the process lives."""
        deadline = time.monotonic() + START_SECONDS_MAX
        while not condition():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise BenchError(f"{self.log.stem} did not get ready: {self.output()[-500:]}")
            time.sleep(POLL_SECONDS)

    def cpu_seconds(self) -> float:
        """Returns the processor time of all threads, those that have ended included."""
        clock = ctypes.c_int()
        if LIBC.clock_getcpuclockid(self.pid, ctypes.byref(clock)) != 0:
            raise BenchError(f"{self.log.stem} has ended: {self.output()[-500:]}")
        return time.clock_gettime(clock.value)

    def switch_count(self) -> int:
        """Returns the context switches of the threads that have not ended, voluntary or not."""
        total = 0
        for thread in Path(f"/proc/{self.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                total += sum(map(int, re.findall(r"ctxt_switches:\s*(\d+)", (thread / "status").read_text())))
        return total

    def disk_read_len(self) -> int:
        """Returns the bytes that it has read from disks, and not from the page cache."""
        return int(re.findall(r"read_bytes: (\d+)", Path(f"/proc/{self.pid}/io").read_text())[0])

    def memory_mb(self) -> float:
        """Returns the resident memory without the page cache."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) * 1024 / 1e6


@contextmanager
def client(command: Arguments, variables: Mapping[str, str] | None = None) -> Iterator[subprocess.Popen[str]]:
    """Runs a program with pipes for its input and output. Kills it when the block ends."""
    limited = ["timeout", "--signal=KILL", str(RUN_SECONDS_MAX), *map(str, command)]
    pipe = subprocess.PIPE
    with subprocess.Popen(limited, stdin=pipe, stdout=pipe, text=True, env=environment(variables or {}), process_group=0) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def output_of(*command: object) -> str:
    """Runs a program to its end, and returns its standard output."""
    words = [str(word) for word in command]
    try:
        ended = subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment({}),
            timeout=RUN_SECONDS_MAX,
            check=False,
            preexec_fn=die_with_parent,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BenchError(f"{words[0]}: {error}") from error
    if ended.returncode != 0:
        raise BenchError(f"{words[0]} exited with {ended.returncode}: {(ended.stderr or ended.stdout)[-500:]}")
    return ended.stdout


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
