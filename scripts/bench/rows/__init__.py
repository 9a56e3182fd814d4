"""The rows. Each module answers one question."""

from row import Row
from rows import cache, cluster, counts, data, failover, features, large, large_slot, moving, standalone
from settings import Settings


def all_rows(settings: Settings) -> list[Row]:
    """Returns the rows in the order in which they run. Those that write the most come last."""
    questions = (counts.rows, standalone.rows, cluster.rows, failover.rows, features.rows, cache.rows, moving.rows, large.rows, data.rows, large_slot.rows)
    return [row for rows in questions for row in rows(settings)]
