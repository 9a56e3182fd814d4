"""Controls callgrind in a running server, and reads its counts."""

import shutil
from collections import Counter
from pathlib import Path

from processes import output_of
from stores import Store

# Instructions by the function that executed them.
Profile = Counter[str]


def tell(store: Store, *words: str) -> None:
    """Does what callgrind_control does, but only looks at this store's server."""
    output_of("vgdb", f"--vgdb-prefix={store.folder}/vgdb", f"--pid={store.servers[0].pid}", *words)


def dump(store: Store, copy: Path | None) -> Profile:
    """Returns the counts since they were zeroed."""
    tell(store, "dump")
    (path,) = store.folder.glob("callgrind.*")
    profile = parse(path.read_text(errors="replace"))
    if copy:
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    path.unlink()
    return profile


def parse(text: str) -> Profile:
    profile = Profile()
    function = ""
    lines = iter(text.splitlines())
    for line in lines:
        if line.startswith("fn="):
            function = line[3:]
        elif line.startswith("calls="):
            # The next line repeats what the callee has counted.
            next(lines)
        elif line and line[0] in "0123456789+-*":
            profile[function] += sum(map(int, line.split()[1:2]))
    return profile


def idle_part(profile: Profile, idle: Profile, times_max: float) -> float:
    """Returns the instructions of `profile` that an idle server would have executed too.

    The clock alone cannot tell: timers work in bursts, and skip ticks on a busy machine. So each
    function of `idle` counts with what it has in `profile`, up to `times_max` times its idle count.
    """
    return sum(min(profile[function], count * times_max) for function, count in idle.items())
