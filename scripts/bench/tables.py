"""The tables of the manual's page: which rows each has, and which columns."""

from collections.abc import Callable
from dataclasses import dataclass

from report import number, ratio
from results import OURS, Results, RowResult
from wide import summary


@dataclass(frozen=True)
class Column:
    heading: str
    cell: Callable[[RowResult], str]
    # The column shows the row whose name has this added.
    suffix: str = ""


@dataclass(frozen=True)
class Table:
    heading: str
    names: tuple[str, ...]
    columns: tuple[Column, ...]

    def row_names(self) -> list[str]:
        return list(dict.fromkeys(name + column.suffix for column in self.columns for name in self.names))

    def markdown(self, results: Results) -> str:
        lines = [[self.heading, *(column.heading for column in self.columns)]]
        for name in self.names:
            title = results.rows[name + self.columns[0].suffix].title
            lines.append([title, *(column.cell(results.rows[name + column.suffix]) for column in self.columns)])
        head, *body = [f"| {' | '.join(cells)} |" for cells in lines]
        return "\n".join([head, "|---|" + "--:|" * len(self.columns), *body])


class WideTable(Table):
    """Has a line for each family, which sums up its rows of all forms."""

    def row_names(self) -> list[str]:
        return summary.row_names()

    def markdown(self, results: Results) -> str:
        return summary.markdown(results)


def median_of(heading: str, side: str = OURS, figure: str = "value", suffix: str = "") -> Column:
    return Column(heading, lambda row: number(row.median(side, figure)), suffix)


def ratio_to(heading: str, side: str, suffix: str = "") -> Column:
    return Column(heading, lambda row: ratio(row.ratio(side)), suffix)


def spread(suffix: str = "") -> Column:
    return Column("its rounds", lambda row: f"{number(min(row.values()))} to {number(max(row.values()))}", suffix)


def floor(suffix: str = "") -> Column:
    def cell(row: RowResult) -> str:
        return ratio(row.ratio("valkey", of="floor")) if "floor" in row.sides else ""

    return Column("the floor ÷ Valkey", cell, suffix)


def slot_job(row: RowResult) -> str:
    """Describes how fast the job of a row `slot-*` was."""
    (figures,) = row.sides[OURS]
    if "page_ms" in figures:
        return f"{number(figures['page_keys'])} keys a page, in {number(figures['page_ms'])} ms"
    if "copy_mb_a_second" in figures:
        return f"{number(figures['copy_mb_a_second'])} MB/s"
    if "evicted_keys" in figures:
        return f"{number(figures['evicted_keys'])} keys in {figures['seconds']:.1f} s"
    return f"{figures['seconds']:.1f} s"


def names(prefix: str, endings: str) -> tuple[str, ...]:
    return tuple(prefix + ending for ending in endings.split())


WITH_UNIT = (Column("Ringcask", lambda row: f"{number(row.median())} {row.unit}"),)
BESIDE_REDIS = (median_of("Ringcask"), median_of("Redis", "redis"), ratio_to("÷ Redis", "redis"))
RATE_BESIDE_REDIS = (BESIDE_REDIS[0], spread(), *BESIDE_REDIS[1:])
BESIDE_VALKEY = (median_of("Ringcask"), median_of("Valkey", "valkey"), ratio_to("÷ Valkey", "valkey"))
RATE_BESIDE_VALKEY = (BESIDE_VALKEY[0], spread(), *BESIDE_VALKEY[1:])
WITH_BOTH_DISKS = (
    median_of("Ringcask"),
    spread(),
    ratio_to("÷ Valkey", "valkey"),
    median_of("with syncs 2 ms slower", suffix="-2ms"),
    spread("-2ms"),
    ratio_to("÷ Valkey", "valkey", "-2ms"),
)

TABLES = {
    "standalone": Table(
        "operations a second",
        (
            *names("resp-", "get-1 get-16 hget-1 sync-1 sync-16"),
            *names("w1-", "lpush zadd script"),
            *names("line-", "get-16 set-100k"),
        ),
        RATE_BESIDE_REDIS,
    ),
    "queue_writes": Table(
        "operations a second",
        names("write-queue-", "set enqueue job zadd job-all"),
        (*WITH_BOTH_DISKS[:3], floor(), *WITH_BOTH_DISKS[3:], floor("-2ms")),
    ),
    "other_writes": Table(
        "operations a second",
        names("write-", "store-set store-session store-mset store-set-16 cache-set cache-limiter one-enqueue one-job"),
        RATE_BESIDE_VALKEY,
    ),
    "write_switches": Table("context switches", names("write-count-switches-", "set job"), (*BESIDE_VALKEY[:2], median_of("the floor", "floor"))),
    "write_processor": Table("µs of processor, standalone", ("write-count-cpu-job",), BESIDE_VALKEY),
    "write_allocations": Table("allocations, standalone", names("write-count-allocations-", "enqueue job"), (median_of("Ringcask"),)),
    "queues": Table("jobs a second", ("w3-job-2ms", "w3-300-job-2ms", "w6-job-2ms", "w3-sidekiq-2ms", "w3-bullmq-2ms"), RATE_BESIDE_VALKEY),
    "pinned": Table("jobs a second", ("pin6-job", "pin3-sidekiq", "pin3-bullmq"), WITH_BOTH_DISKS),
    "pinned_syncs": Table(
        "syncs in a row",
        names("count-syncs-", "mset2-20ms enqueue-20ms job-20ms"),
        (median_of("pinned", suffix="-pinned"), median_of("Valkey", "valkey", suffix="-pinned")),
    ),
    "pinned_processor": Table(
        "µs of processor",
        names("count-cpu-", "mset50 del1000"),
        (median_of("pinned", suffix="-pinned"), ratio_to("÷ Redis", "redis", "-pinned")),
    ),
    "relaxed_latency": Table(
        "one client's median `SET`, ms",
        names("relaxed-", "set set-busy"),
        (median_of("relaxed"), median_of("synced", "synced"), ratio_to("relaxed ÷ synced", "synced")),
    ),
    "relaxed_rate": Table(
        "requests a second",
        names("relaxed-mixed-", "spread pinned"),
        (
            median_of("relaxed"),
            spread(),
            ratio_to("÷ `--sync interval`", "interval"),
            ratio_to("÷ Valkey with `WAIT 2`", "valkey-wait"),
            ratio_to("÷ Valkey without replicas", "valkey-standalone"),
        ),
    ),
    "relaxed_limit": Table(
        "requests a second",
        names("relaxed-", "limit"),
        (median_of("relaxed"), spread(), ratio_to("÷ a spread cache", "spread")),
    ),
    "failover": Table(
        "outage, ms",
        names("failover-", "term kill stop"),
        (median_of("median"), Column("longest", lambda row: number(max(row.values()))), median_of("Valkey, median", "valkey")),
    ),
    "data": Table("", names("data-", "memory restart get get-cold set"), BESIDE_REDIS),
    "cache": Table(
        "",
        ("cache-hits",),
        (median_of("Ringcask"), median_of("its keys", figure="keys"), median_of("Redis", "redis"), median_of("its keys", "redis", "keys")),
    ),
    "features": Table(
        "operations a second",
        names("cost-", "tls-get-1 tls-set-16 events-set-16 evict-set-1 evict-set-16 scrub-get scrub-set"),
        (ratio_to("with ÷ without", "without"),),
    ),
    "large": Table(
        "ms",
        names("large-", "ltrim rename zunionstore zremrange script"),
        (
            median_of("Ringcask"),
            median_of("its bystander", figure="bystander_ms"),
            median_of("Valkey", "valkey"),
            median_of("its bystander", "valkey", "bystander_ms"),
        ),
    ),
    "large_slot": Table(
        "meanwhile",
        names("slot-", "idle scan count expiry compare backup eviction copy copy-500 flush"),
        (median_of("slowest write, ms"), Column("the job", slot_job)),
    ),
    "moving": Table(
        "keys a second",
        names("move-", "import backup restore"),
        (median_of("100,000 keys"), ratio_to("÷ Valkey", "valkey"), median_of("1,000,000 keys", suffix="-1m"), ratio_to("÷ Valkey", "valkey", "-1m")),
    ),
    "beside": Table("", ("move-beside-1m",), (median_of("÷ its rate alone"), median_of("the backup's keys a second", figure="backup_keys"))),
    "history_clients": Table("", names("history-", "rate wait"), (median_of("beside the recorder"), median_of("without one", "without"), ratio_to("with ÷ without", "without"))),
    "history": Table("", names("history-", "increment age age-rebalance age-remote restore"), WITH_UNIT),
    "standby": Table("", names("standby-", "build age"), (*WITH_UNIT, spread())),
    "promotion": Table("seconds", ("standby-promotion",), (median_of("Ringcask"), spread(), median_of("until all slots take writes", figure="all_writes_seconds"))),
    "search": Table("", names("search-", "100k 1m build nearest writes"), (median_of("Ringcask"),)),
    "documents": Table("", names("json-", "set get"), (median_of("Ringcask"), median_of("Kvrocks", "kvrocks"), ratio_to("÷ Kvrocks", "kvrocks"))),
    "wide": WideTable("", (), ()),
    "instructions": Table("instructions", names("count-instr-", "get set hget hset lpush zadd script enqueue job idle"), BESIDE_REDIS),
    "syncs": Table(
        "latency ÷ that of a `SET`",
        names("count-syncs-", "mset2-pause mset2 mset5-pause enqueue job"),
        (
            median_of("syncs 20 ms slower", suffix="-20ms"),
            median_of("2 ms slower", suffix="-2ms"),
            median_of("Valkey, 20 ms", "valkey", suffix="-20ms"),
        ),
    ),
    "processor": Table("µs", (*names("count-cpu-", "set-get mset50 del1000 script pipeline setbit idle-cache"), *names("count-", "info dbsize scan")), BESIDE_REDIS),
}
