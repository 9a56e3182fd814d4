"""Writes one run's results into the manual and the README.

In those files, whatever stands between `<!-- bench: NAME -->` and `<!-- /bench -->` is replaced. The
prose around it is written by hand, and does not depend on the figures.
"""

import re
from dataclasses import replace
from pathlib import Path

from charts import Chart
from report import number
from results import DEVIATION_MAX, OURS, Results
from settings import TOP, BenchError, Settings
from tables import TABLES, Table

RESULTS = TOP / "docs/reference/performance.json"
PAGES = (TOP / "docs/reference/performance.md", TOP / "README.md")
PICTURES = TOP / "docs/pictures"
NOT_MEASURED = "The run of this page did not have these rows."
BLOCK = re.compile(r"(<!-- bench: (\w+) -->\n).*?(<!-- /bench -->)", re.DOTALL)
# In a headline: a row, its peer, and its unit.
FIGURE = re.compile(r"<(\S+) (\S+) ([^>]+)>")


def row_names() -> list[str]:
    return [name for table in TABLES.values() for name in table.row_names()]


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
    rates = {name: row for name, row in results.rows.items() if row.turn_seconds and not row.later_run}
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
    later_run = results.rows[table.row_names()[0]].later_run
    return table.markdown(results) + (f"\n\n{later_run}" if later_run else "")


def tables_with_rows(results: Results) -> dict[str, Table]:
    """Returns the tables of which the results have any row. Fails if one of them is not complete."""
    measured = {name: table for name, table in TABLES.items() if any(row in results.rows for row in table.row_names())}
    check_rows(results, [name for table in measured.values() for name in table.row_names()])
    return measured


def updated(published: Results, later: Results) -> Results:
    """Returns the published results with the tables of a later run in place of their own."""
    if later.settings.data_keys != published.settings.data_keys:
        raise BenchError(f"the page describes {published.settings.data_keys:,} values, so --data-keys must be that")
    machine = "" if later.machine == published.machine else f" Its machine had {later.machine}."
    note = (
        f"Measured on {later.date}: Ringcask {later.versions[OURS]} at commit `{later.commit}`,"
        f" {later.settings.rounds} rounds, turns of {later.settings.seconds:g} s.{machine}{warning(later)}"
    )
    names = [name for table in tables_with_rows(later).values() for name in table.row_names()]
    return replace(published, rows=published.rows | {name: replace(later.rows[name], later_run=note) for name in names})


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
    if is_update:
        results = updated(Results.load(RESULTS), results)
    else:
        check_rows(results, row_names())
    for path, content in generate(results).items():
        path.write_text(content)
    results.save(RESULTS)
