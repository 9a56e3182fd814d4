"""Writes one run's results into the manual and the README.

In those files, whatever stands between `<!-- bench: NAME -->` and `<!-- /bench -->` is replaced. The
prose around it is written by hand, and does not depend on the figures.
"""

import re
from pathlib import Path

from charts import Chart
from report import number
from results import DEVIATION_MAX, OURS, Results
from settings import TOP, BenchError, Settings
from tables import TABLES

RESULTS = TOP / "docs/reference/performance.json"
PAGES = (TOP / "docs/reference/performance.md", TOP / "README.md")
PICTURES = TOP / "docs/pictures"
NOT_MEASURED = "The run of this page did not have these rows."
BLOCK = re.compile(r"(<!-- bench: (\w+) -->\n).*?(<!-- /bench -->)", re.DOTALL)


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
    """Says how many rates had longer turns, and names those that are not steady."""
    rates = {name: row for name, row in results.rows.items() if row.turn_seconds}
    longer_count = sum(row.turn_seconds != results.settings.seconds for row in rates.values())
    text = f"Of {len(rates)} rates, {longer_count} had longer turns."
    unsteady = [f"`{name}`" for name, row in rates.items() if not row.is_steady()]
    return f"{text} These have a round that is over {DEVIATION_MAX * 100:g} % from their median: {', '.join(unsteady) or 'none'}."


def origin(results: Results) -> str:
    versions = results.versions
    return (
        f"* **Programs:** Ringcask {versions[OURS]} at commit `{results.commit}`, Redis {versions['redis']} and Valkey {versions['valkey']},"
        f" on {results.date}.\n"
        f"* **Machine:** {results.machine}. Clients and all servers share it.\n"
        f"* **Rounds:** {results.settings.rounds}, with turns of about {results.settings.seconds:g} s for a rate. {steadiness(results)}{warning(results)}"
    )


def headlines(results: Results) -> str:
    """Returns the README's figures, each with that of its peer. The worst row of the queues stays among them."""

    def pair(name: str, peer: str, unit: str) -> str:
        row = results.rows[name]
        return f"{number(row.median())} {unit} ({peer.capitalize()}: {number(row.median(peer))})"

    return (
        f"* **Failover:** after `kill -9` of a server, writes wait {pair('failover-kill', 'valkey', 'ms')}.\n"
        f"* **Memory:** without the page cache, {results.settings.data_keys:,} values of 1 KB take {pair('data-memory', 'redis', 'MB')}.\n"
        f"* **One server** executes {pair('resp-sync-1', 'redis', '`SET`s a second')}, or {pair('w1-job', 'redis', 'jobs of a scripted queue')}.\n"
        f"* **Three servers** execute {pair('resp3-set-1', 'valkey', '`SET`s a second')}, or {pair('pin3-job', 'valkey', 'jobs of a pinned queue')}.\n"
        f"* **One queue does not scale:** with its workers spread over six servers and slow disks,"
        f" it runs {pair('w6-job-2ms', 'valkey', 'jobs a second')}."
        f" [Pinned](docs/guide/concepts.md#spread-and-pinned-databases), as by `app add --queue`,"
        f" it runs {pair('pin6-job-2ms', 'valkey', 'jobs')}.{warning(results)}"
    )


def charts(results: Results) -> dict[str, Chart]:
    def labels(names: tuple[str, ...]) -> list[str]:
        return [results.rows[name].title.replace("`", "") for name in names]

    def ratios(names: tuple[str, ...], side: str, suffix: str = "") -> list[float]:
        return [results.rows[name + suffix].ratio(side) for name in names]

    one = TABLES["standalone"].names
    three = TABLES["cluster"].names
    disks = {"this machine's disk": ratios(three, "valkey"), "syncs 2 ms slower": ratios(three, "valkey", "-2ms")}
    return {
        "rates-standalone": Chart("One server: operations a second ÷ those of Redis", "Redis", labels(one), {"": ratios(one, "redis")}),
        "rates-cluster": Chart("Three servers: operations a second ÷ those of Valkey with WAITAOF", "Valkey", labels(three), disks),
    }


def check_rows(results: Results, names: list[str]) -> None:
    lacking = [name for name in names if name not in results.rows or results.rows[name].errors]
    if lacking:
        raise BenchError(f"the page needs these rows, which are missing or have failed: {' '.join(lacking)}")


def generate(results: Results) -> dict[Path, str]:
    """Returns what each file must contain. A table that is newer than the results says so."""
    measured = {name: table for name, table in TABLES.items() if any(row in results.rows for row in table.row_names())}
    check_rows(results, [name for table in measured.values() for name in table.row_names()])
    blocks = dict.fromkeys(TABLES, NOT_MEASURED) | {name: table.markdown(results) for name, table in measured.items()}
    blocks |= {"origin": origin(results), "headlines": headlines(results)}
    blocks["keys"] = f"A standalone server has {results.settings.data_keys:,} values of 1,000 bytes."
    files = {path: BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]]}\n\n{found[3]}", path.read_text()) for path in PAGES}
    return files | {PICTURES / f"{name}.svg": chart.svg() for name, chart in charts(results).items()}


def publish(results: Results) -> None:
    if results.commit == "unknown":
        raise BenchError("the page names the commit that was measured, so results of --binaries need --commit")
    check_rows(results, row_names())
    for path, content in generate(results).items():
        path.write_text(content)
    results.save(RESULTS)
