"""Finds out what is measured, and where: the programs, their commit, the peers' versions, the machine."""

import json
import os
import re
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

from processes import output_of
from results import BEFORE, OURS, Results
from row import Row
from settings import TOP, BenchError, Settings
from stores import FLOOR, peer_program

PROGRAMS = ("kvserver", "ecs", "kvclient", "kvbench")
LOAD_SAMPLE_SECONDS = 0.5


def build() -> Path:
    """Builds the release programs, and returns their folder."""
    packages = [word for program in PROGRAMS for word in ("-p", program)]
    if subprocess.run(["cargo", "build", "--release", *packages], cwd=TOP, check=False).returncode != 0:
        raise BenchError("the build failed")
    metadata = output_of("cargo", "metadata", "--manifest-path", TOP / "Cargo.toml", "--format-version", 1, "--no-deps")
    return Path(json.loads(metadata)["target_directory"]) / "release"


def checked_out_commit() -> str:
    try:
        commit = output_of("git", "-C", TOP, "rev-parse", "--short=8", "HEAD").strip()
        changes = output_of("git", "-C", TOP, "status", "--porcelain", "--", "bin", "crates", "Cargo.toml", "Cargo.lock")
    except BenchError:
        return "unknown"
    return commit + "-modified" if changes else commit


def machine(scratch: Path) -> str:
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()) or [os.uname().machine]
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    device, file_system = output_of("df", "--output=source,fstype", scratch).split()[-2:]
    disk = "a virtual disk" if device.startswith(("/dev/vd", "/dev/xvd")) else device
    return f"{len(os.sched_getaffinity(0))} processors ({models[0]}), {memory_gib:.0f} GiB of memory, {file_system} on {disk}"


def busy_processors() -> float:
    def busy_seconds() -> float:
        user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
        return (user + nice + system) / os.sysconf("SC_CLK_TCK")

    before = busy_seconds()
    time.sleep(LOAD_SAMPLE_SECONDS)
    return round((busy_seconds() - before) / LOAD_SAMPLE_SECONDS, 1)


def empty_results(rows: list[Row], settings: Settings, commit: str, programs: Path, older: dict[str, Path], scratch: Path) -> Results:
    """Describes the run. Fails if a store that the rows need is not installed."""
    servers = {OURS: programs} | {BEFORE + name: folder for name, folder in older.items()}
    commands: dict[str, object] = {side: folder / "kvserver" for side, folder in servers.items()}
    commands |= {spec.kind: peer_program(spec.kind) for row in rows for spec in row.peers.values() if spec.kind not in (OURS, FLOOR.kind)}
    versions = {name: re.findall(r"\d+\.\d+\.\d+", output_of(command, "--version"))[0] for name, command in commands.items()}
    return Results(commit, datetime.now(UTC).date().isoformat(), machine(scratch), busy_processors(), versions, settings)
