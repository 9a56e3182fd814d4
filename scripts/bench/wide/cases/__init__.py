"""The cases, by family."""

from wide.cases import collections, documents, keys, scripts, server, shapes, sorted_sets, streams, strings

# The families of the product's table of commands.
COMMAND_FAMILIES = {
    "string": strings.STRINGS,
    "bitmap": strings.BITMAPS,
    "hyperloglog": strings.HYPERLOGLOGS,
    "generic": keys.GENERIC,
    "hash": collections.HASHES,
    "list": collections.LISTS,
    "set": collections.SETS,
    "sorted-set": sorted_sets.SORTED_SETS,
    "geo": sorted_sets.GEO,
    "stream": streams.STREAMS,
    "json": documents.DOCUMENTS,
    "scripting": scripts.SCRIPTING,
    "transactions": scripts.TRANSACTIONS,
    "pubsub": server.PUBSUB,
    "connection": server.CONNECTION,
    "server": server.SERVER,
}
FAMILIES = COMMAND_FAMILIES | {"caches": shapes.CACHES, "limiters": shapes.LIMITERS, "sessions": shapes.SESSIONS, "jobs": shapes.JOBS}
