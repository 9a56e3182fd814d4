"""Puts a store's files into the page cache, or takes them out.

A system may drop idle pages although it has free memory. The side that was loaded last would then
have the most pages left, and be the fastest whatever its program.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

READ_LEN = 1 << 20


def each_file(folder: Path, work: Callable[[int], None]) -> None:
    """Gives `work` the descriptor of each file."""
    for path in filter(Path.is_file, folder.rglob("*")):
        # A merge may have removed the file.
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            work(file.fileno())


def fill(folder: Path) -> None:
    buffer = bytearray(READ_LEN)

    def read(descriptor: int) -> None:
        while os.readv(descriptor, [buffer]):
            pass

    each_file(folder, read)


def empty(folder: Path) -> None:
    """Pages that are not synced yet stay."""
    each_file(folder, lambda descriptor: os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED))
