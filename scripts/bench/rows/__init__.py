"""The rows. Each module answers one question."""

from row import Row
from rows import cache, cluster, counts, data, failover, features, history, large, large_slot, moving, relaxed, standalone, wide
from settings import Settings


def all_rows(settings: Settings) -> list[Row]:
    """Returns the rows in the order in which they run. Those that write the most come last."""
    questions = (counts, standalone, cluster, relaxed, failover, features, cache, moving, history, wide, large, data, large_slot)
    return [row for question in questions for row in question.rows(settings)]
