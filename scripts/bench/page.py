"""Writes one run's results into the manual and the README.

In those files, whatever stands between `<!-- bench: NAME -->` and `<!-- /bench -->` is replaced. The
prose around it is written by hand, and does not depend on the figures.

The page *Performance* and the README come from one run. The page *Measurements* has the details, which
take hours. Each of its tables keeps the run that last measured it, and names that run.
"""

import re
from dataclasses import replace
from pathlib import Path

from charts import Chart
from report import number
from results import DEVIATION_MAX, OURS, Results, RowResult
from settings import TOP, BenchError, Settings
from tables import TABLES, Table

RESULTS = TOP / "docs/reference/performance.json"
PERFORMANCE = TOP / "docs/reference/performance.md"
DETAILS = TOP / "docs/internals/measurements.md"
PAGES = (PERFORMANCE, DETAILS, TOP / "README.md")
PICTURES = TOP / "docs/pictures"
NOT_MEASURED = "The run of this page did not have these rows."
BLOCK = re.compile(r"(<!-- bench: (\w+) -->\n).*?(<!-- /bench -->)", re.DOTALL)
# In a headline: a row, its peer, and its unit.
FIGURE = re.compile(r"<(\S+) (\S+) ([^>]+)>")


def row_names() -> list[str]:
    """Returns the rows of the page *Performance*."""
    blocks = [found[2] for found in BLOCK.finditer(PERFORMANCE.read_text())]
    return [name for block, table in TABLES.items() if block in blocks for name in table.row_names()]


def warning(results: Results) -> str:
    """Returns a paragraph if the run's figures must not be trusted."""
    reasons = []
    if results.settings.divisor > 1 or results.settings.rounds < Settings().rounds:
        reasons.append("was a trial with fewer keys or rounds than the method says")
    if results.settings.cases:
        reasons.append("had only some cases of the wide table")
    if results.settings.sync_delay_ms is not None:
        reasons.append(f"added {results.settings.sync_delay_ms:g} ms to the syncs of all rates")
    if results.was_disturbed():
        reasons.append("shared the machine with other programs")
    return f"\n\n**These figures are rough:** the run {', and '.join(reasons)}." if reasons else ""


def steadiness(results: Results) -> str:
    """Says how many rates had longer turns, and how many are not steady."""
    rates = {name: row for name, row in results.rows.items() if row.turn_seconds and not row.other_run}
    longer_count = sum(row.turn_seconds != results.settings.seconds for row in rates.values())
    unsteady_count = sum(not row.is_steady() for row in rates.values())
    return f"Of {len(rates)} rates, {longer_count} had longer turns, and {unsteady_count} have a round that is over {DEVIATION_MAX * 100:g} % from their median."


def origin(results: Results) -> str:
    versions = results.versions
    return (
        f"* **Programs:** Ringcask {versions[OURS]} at commit `{results.commit}`, Redis {versions['redis']} and Valkey {versions['valkey']},"
        f" on {results.date}.\n"
        f"* **Machine:** {results.machine}. Clients and all servers share it.\n"
        f"* **Rounds:** {results.settings.rounds}, with turns of about {results.settings.seconds:g} s for a rate. {steadiness(results)}{warning(results)}"
    )


def headlines(results: Results) -> str:
    """Returns the README's figures, each with that of its peer. The worst row of the queues stays among them.

    A line is left out if the results lack one of its rows.
    """

    def pair(found: re.Match[str]) -> str:
        name, peer, unit = found.groups()
        row = results.rows[name]
        return f"{number(row.median())} {unit} ({peer.capitalize()}: {number(row.median(peer))})"

    lines = (
        "* **Failover:** after `kill -9` of a server, writes wait <failover-kill valkey ms>.",
        f"* **Memory:** without the page cache, {results.settings.data_keys:,} values of 1 KB take <data-memory redis MB>.",
        "* **One server** executes <resp-sync-1 redis `SET`s a second>.",
        (
            "* **A queue** on three servers executes <write-queue-set valkey `SET`s a second>, or <write-queue-job valkey scripted jobs>."
            " On one server it runs <write-one-job valkey jobs>."
        ),
        "* **A sharded store** on three servers executes <write-store-set valkey `SET`s a second>, or <write-store-mset valkey `MSET`s of two keys>.",
        (
            "* **One queue does not scale:** with its workers spread over six servers and slow disks, it runs <w6-job-2ms valkey jobs a second>."
            " [Pinned](docs/guide/concepts.md#spread-and-pinned-databases), as by `app add --queue`, it runs <pin6-job-2ms valkey jobs>."
        ),
    )
    measured = [line for line in lines if all(found[1] in results.rows for found in FIGURE.finditer(line))]
    return "\n".join(FIGURE.sub(pair, line) for line in measured) + warning(results)


def charts(results: Results) -> dict[str, Chart]:
    names = TABLES["standalone"].names
    labels = [results.rows[name].title.replace("`", "") for name in names]
    ratios = [results.rows[name].ratio("redis") for name in names]
    return {"rates-standalone": Chart("One server: operations a second ÷ those of Redis", "Redis", labels, {"": ratios})}


def table_block(table: Table, results: Results) -> str:
    """Returns a table, and below it its run if that is not the page's."""
    other_run = results.rows[table.row_names()[0]].other_run
    return table.markdown(results) + (f"\n\n{other_run}" if other_run else "")


def tables_with_rows(results: Results) -> dict[str, Table]:
    """Returns the tables of which the results have any row. Fails if one of them is not complete."""
    measured = {name: table for name, table in TABLES.items() if any(row in results.rows for row in table.row_names())}
    check_rows(results, [name for table in measured.values() for name in table.row_names()])
    return measured


def labelled_rows(results: Results, *, page_machine: str) -> dict[str, RowResult]:
    """Returns the rows of all tables in the results. Each row names the run that measured it."""
    machine = "" if results.machine == page_machine else f" Its machine had {results.machine}."
    label = (
        f"Measured on {results.date}: Ringcask {results.versions[OURS]} at commit `{results.commit}`,"
        f" {results.settings.rounds} rounds, turns of {results.settings.seconds:g} s.{machine}{warning(results)}"
    )
    rows = {name: results.rows[name] for table in tables_with_rows(results).values() for name in table.row_names()}
    return {name: replace(row, other_run=row.other_run or label) for name, row in rows.items()}


def updated(published: Results, later: Results) -> Results:
    """Returns the published results with the tables of a later run in place of their own."""
    if later.settings.data_keys != published.settings.data_keys:
        raise BenchError(f"the page describes {published.settings.data_keys:,} values, so --data-keys must be that")
    return replace(published, rows=published.rows | labelled_rows(later, page_machine=published.machine))


def replaced(published: Results, later: Results) -> Results:
    """Returns a later run of the whole page, with the published details that this run lacks."""
    check_rows(later, row_names())
    return replace(later, rows=labelled_rows(published, page_machine=later.machine) | later.rows)


def check_rows(results: Results, names: list[str]) -> None:
    lacking = [name for name in names if name not in results.rows or results.rows[name].errors]
    if lacking:
        raise BenchError(f"the page needs these rows, which are missing or have failed: {' '.join(lacking)}")


def generate(results: Results) -> dict[Path, str]:
    """Returns what each file must contain. A table that is newer than the results says so."""
    blocks = dict.fromkeys(TABLES, NOT_MEASURED) | {name: table_block(table, results) for name, table in tables_with_rows(results).items()}
    blocks |= {"origin": origin(results), "headlines": headlines(results)}
    blocks["keys"] = f"A standalone server has {results.settings.data_keys:,} values of 1,000 bytes."
    files = {path: BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]]}\n\n{found[3]}", path.read_text()) for path in PAGES}
    return files | {PICTURES / f"{name}.svg": chart.svg() for name, chart in charts(results).items()}


def publish(results: Results, *, is_update: bool = False) -> None:
    """An update replaces only the tables that the results have."""
    if results.commit == "unknown":
        raise BenchError("the page names the commit that was measured, so results of --binaries need --commit")
    published = Results.load(RESULTS)
    results = updated(published, results) if is_update else replaced(published, results)
    for path, content in generate(results).items():
        path.write_text(content)
    results.save(RESULTS)
