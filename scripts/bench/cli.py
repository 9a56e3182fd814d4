"""The command line of the benchmark.

| module | job |
|---|---|
| rows/ | what is measured, a module for each question |
| runner, row | the rounds of a row |
| stores, processes, page_cache, syncs.c, allocations.c, auxv | the servers |
| load, workloads, resp | the benchmark's own client |
| tools, relay | other clients: kvbench, redis-benchmark, Sidekiq and BullMQ |
| wide/ | the cases of the wide table, and their client |
| callgrind | counts instructions |
| origin, results, resuming | the results as data |
| report, page, tables, charts | the results for people |
"""

import argparse
import random
import re
import signal
import sys
import tempfile
import time
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path

import origin
import page
import report
import resuming
from results import Results
from row import Row
from rows import all_rows
from runner import Runner
from settings import TOP, BenchError, Settings
from wide import summary
from wide.cases import FAMILIES

DEFAULTS = Settings()
QUICK = Settings(rounds=1, seconds=0.1, divisor=50, data_keys=20_000, history_keys=5000)
RESULTS = TOP / "target/bench/results.json"

DESCRIPTION = """\
Measures Ringcask beside Redis and Valkey on this machine. Prints a line for each row: Ringcask's
median, and its ratio to each other side, whose median is in brackets. Writes all rounds as JSON.

commands:
  measure   measure the rows (the default)
  list      list the rows; a star marks those of the page, which run if no --row is given
  cases     list the cases of the wide table, by family
  show      print the lines of a results file again
  page      copy a results file into the manual, and write its tables and charts and the README's figures
"""
EPILOG = """\
examples:
  scripts/bench/run && scripts/bench/run page
  scripts/bench/run --row 'history-*' && scripts/bench/run page --update
  scripts/bench/run --row 'write-*' --seconds 1 --binaries FOLDER --before FOLDER
  scripts/bench/run --row 'count-instr-*' --profiles target/profiles
  scripts/bench/run --row 'resp*' --row 'w[136]-*' --before FOLDER --rounds 5
  scripts/bench/run --row 'wide-cache-*' --case 'setex-*' --case 'mget*' --before FOLDER

It needs cc, redis-server, redis-benchmark, valgrind, and micromamba to install Valkey. The rows of
Sidekiq and BullMQ need what tests/clients/run.sh needs. The exit code is 1 if any side failed.
"""


def count(text: str) -> int:
    found = re.fullmatch(r"([1-9]\d*)([km]?)", text)
    if not found:
        raise argparse.ArgumentTypeError("expected a positive number, such as 5, 200k or 3m")
    return int(found[1]) * {"": 1, "k": 1000, "m": 1_000_000}[found[2]]


def duration(text: str) -> float:
    if not 0 <= float(text) < 1000:
        raise argparse.ArgumentTypeError("expected a number from 0 to 999")
    return float(text)


def programs_folder(text: str) -> Path:
    if not (Path(text) / "kvserver").is_file():
        raise argparse.ArgumentTypeError(f"{text} has no kvserver")
    return Path(text).resolve()


def parser() -> argparse.ArgumentParser:
    result = argparse.ArgumentParser("scripts/bench/run", description=DESCRIPTION, epilog=EPILOG, formatter_class=argparse.RawTextHelpFormatter)
    add = result.add_argument
    add("command", nargs="?", default="measure", choices=("measure", "list", "cases", "show", "page"), help=argparse.SUPPRESS)
    add("--row", action="append", metavar="PATTERN", help="only these rows, as in 'count-*'; may be repeated")
    add("--case", action="append", dest="cases", metavar="PATTERN", help="only these cases of the rows wide-*, as in 'hset-*'; may be repeated")
    add("--seed", type=int, default=random.getrandbits(32), metavar="N", help="draw the inputs of the rows wide-* from N [default: a new one]")
    add("--binaries", type=programs_folder, metavar="FOLDER", help="the programs to measure [default: a release build]")
    add("--commit", help="the commit of the programs, for the page [default: the checkout's; with --binaries, unknown]")
    add("--before", type=programs_folder, action="append", default=[], metavar="FOLDER", help="also measure these older programs; may be repeated")
    add("--rounds", type=count, metavar="N", help=f"rounds of a row [default: {DEFAULTS.rounds}]")
    add("--seconds", type=duration, metavar="S", help=f"length of a side's turn [default: {DEFAULTS.seconds}]")
    add("--divisor", type=count, metavar="N", help="divide the numbers of keys, elements and operations by N")
    add("--data-keys", type=count, metavar="N", help=f"values of 1,000 bytes in the rows data-* [default: {DEFAULTS.data_keys:,}]")
    add("--history-keys", type=count, metavar="N", help=f"values of 100 bytes in the rows history-* [default: {DEFAULTS.history_keys:,}]")
    add("--sync-delay-ms", type=duration, metavar="MS", help="add this to every sync in the rows of rates [default: what the row says]")
    add("--quick", action="store_true", help="tiny settings, to see that the rows work")
    add("--resume", action="store_true", help="continue the results file, with its seed: measure the rows that it lacks or that have failed,\nand those that share their stores")
    add("--update", action="store_true", help="with page: replace only the tables that the results have; each then names its run")
    add("--profiles", type=Path, metavar="FOLDER", help="keep the files of callgrind here, for callgrind_annotate")
    add("--dir", type=Path, default=TOP / "target", metavar="FOLDER", help="where the stores keep their files; a real disk [default: target]")
    add("--results", type=Path, default=RESULTS, metavar="FILE", help=f"the results file [default: {RESULTS.relative_to(TOP)}]")
    return result


def settings_of(args: argparse.Namespace) -> Settings:
    given = {name: getattr(args, name) for name in vars(DEFAULTS) if getattr(args, name) is not None}
    given["cases"] = tuple(args.cases or ())
    if args.resume:
        given["seed"] = Results.load(args.results).settings.seed
    return replace(QUICK if args.quick else DEFAULTS, **given)


def select(rows: list[Row], patterns: list[str]) -> list[Row]:
    for pattern in patterns:
        if not any(fnmatchcase(row.name, pattern) for row in rows):
            raise BenchError(f"there is no row {pattern}; `scripts/bench/run list` lists them")
    return [row for row in rows if any(fnmatchcase(row.name, pattern) for pattern in patterns)]


def measure(args: argparse.Namespace, settings: Settings, rows: list[Row]) -> bool:
    """Returns whether every side of every row worked."""
    programs = args.binaries or origin.build()
    commit = args.commit or ("unknown" if args.binaries else origin.checked_out_commit())
    names = [folder.name for folder in args.before]
    older = {folder.name if names.count(folder.name) == 1 else str(folder): folder for folder in args.before}
    begun_at = time.monotonic()
    args.dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench.", dir=args.dir.resolve()) as scratch:
        results = origin.empty_results(rows, settings, commit, programs, older, Path(scratch))
        if args.resume:
            results = resuming.joined(Results.load(args.results), results)
            rows = resuming.rows_left(rows, results)
        if results.was_disturbed():
            print(f"Other programs keep {results.other_load} processors busy, so rates and times will mean little.", file=sys.stderr)
        if any(row.has_cases for row in rows):
            print(f"The wide table draws its inputs from --seed {settings.seed}.", flush=True)
        runner = Runner(settings, programs, older, Path(scratch), args.profiles)
        try:
            for row in rows:
                results.rows[row.name] = runner.measure(row)
                results.save(args.results)
                print(report.line(row.name, results.rows[row.name]), flush=True)
        finally:
            runner.stop_all_but(set())
    for line in summary.lines(results.rows):
        print(line)
    print(f"The run took {time.monotonic() - begun_at:.0f} s. Its results are in {args.results}.", file=sys.stderr)
    return not any(row.errors for row in results.rows.values())


def execute(args: argparse.Namespace) -> bool:
    settings = settings_of(args)
    rows = all_rows(settings)
    match args.command:
        case "measure":
            default_patterns = ["wide-*"] if settings.cases else page.row_names()
            return measure(args, settings, select(rows, args.row or default_patterns))
        case "list":
            starred = page.row_names()
            for row in select(rows, args.row or ["*"]):
                print(f"{'*' if row.name in starred else ' '} {row.name:<28} {row.title.replace('`', '')}")
        case "cases":
            for family, cases in FAMILIES.items():
                print(f"{family}: {' '.join(case.name for case in cases)}")
        case "show":
            saved = Results.load(args.results).rows
            shown = {name: row for name, row in saved.items() if any(fnmatchcase(name, pattern) for pattern in args.row or ["*"])}
            for name, result in shown.items():
                print(report.line(name, result))
            for line in summary.lines(shown):
                print(line)
        case "page":
            results = Results.load(args.results)
            page.publish(replace(results, commit=args.commit or results.commit), is_update=args.update)
    return True


def main() -> int:
    args = parser().parse_args()
    # These end the run as Ctrl-C does, so that it cleans up.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        return 0 if execute(args) else 1
    except (BenchError, OSError) as error:
        print(f"scripts/bench/run: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
