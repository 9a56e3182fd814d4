"""Sorted sets, and the places that are stored in them. A range has five elements."""

from wide.case import case, on, read, repeated, write
from wide.checks import ALL_ITEMS, NUMBER, POSITIVE, SIZE, SOME_ITEMS, TEXT, Expected, items, number, size_times, text
from wide.kinds import NAMES, PLACES, SORTED_SET

ELEMENT = text(16)
HALF = size_times(0.5)
UNION = size_times(1.5)
FIVE = items(5)
# Makes up for the element that the operation removes.
REFILL = "ZADD $edited $index $absent"
POPPED: Expected = ["$edited", [[ELEMENT, TEXT]]]

SORTED_SETS = [
    *on(
        SORTED_SET,
        case("bzmpop", write("BZMPOP 1 1 $edited MIN", POPPED), before=REFILL),
        case("bzpopmax", write("BZPOPMAX $edited 1", ["$edited", ELEMENT, TEXT]), before=REFILL),
        case("bzpopmin", write("BZPOPMIN $edited 1", ["$edited", ELEMENT, TEXT]), before=REFILL),
        write("ZADD $edited $index $absent", 1),
        case("zadd-score", write("ZADD $edited CH $last_index $added", 1)),
        read("ZCARD $key", SIZE),
        read("ZCOUNT $key -inf ($index", number("$index")),
        read("ZDIFF 2 $key $other", items(HALF)),
        write("ZDIFFSTORE $new 2 $key $other", HALF),
        write("ZINCRBY $edited 4 $added", "$last_index"),
        read("ZINTER 2 $key $other", items(HALF)),
        read("ZINTERCARD 2 $key $other", HALF),
        write("ZINTERSTORE $new 2 $key $other", HALF),
        case("zmpop", write("ZMPOP 1 $edited MIN", POPPED), before=REFILL),
        read(f"ZMSCORE $key {repeated('$any', 5)}", FIVE),
        case("zpopmax", write("ZPOPMAX $edited", [ELEMENT, TEXT]), before=REFILL),
        case("zpopmin", write("ZPOPMIN $edited", [ELEMENT, TEXT]), before=REFILL),
        read("ZRANDMEMBER $key", ELEMENT),
        read("ZRANGE $key $index $last_index WITHSCORES", items(10)),
        case("zrange-all", read("ZRANGE $key 0 -1", ALL_ITEMS)),
        read("ZRANGEBYSCORE $key $index $last_index", FIVE),
        write("ZRANGESTORE $new $key $index $last_index", 5),
        read("ZRANK $key $element", number("$index")),
        write("ZREM $edited $added", 1),
        case("zremrangebyrank", write("ZREMRANGEBYRANK $edited $index $index", 1), before=REFILL),
        case("zremrangebyscore", write("ZREMRANGEBYSCORE $edited $clock $clock", 1), before="ZADD $edited $clock $absent"),
        read("ZREVRANGE $key $index $last_index", FIVE),
        read("ZREVRANGEBYSCORE $key $last_index $index", FIVE),
        read("ZREVRANK $key $element", NUMBER),
        read("ZSCAN $key 0 COUNT 100", [TEXT, SOME_ITEMS]),
        read("ZSCORE $key $element", "$index"),
        read("ZUNION 2 $key $other", items(UNION)),
        write("ZUNIONSTORE $new 2 $key $other", UNION),
    ),
    *on(
        NAMES,
        read("ZLEXCOUNT $key - ($element", number("$index")),
        read("ZRANGEBYLEX $key [$element [$last_element", FIVE),
        write("ZREMRANGEBYLEX $edited [$added [$added", 1),
        read("ZREVRANGEBYLEX $key [$last_element [$element", FIVE),
    ),
]

GEO = on(
    PLACES,
    write("GEOADD $edited $longitude $latitude $absent", 1),
    read("GEODIST $key $element $last_element", TEXT),
    read("GEOHASH $key $element", [text(11)]),
    read("GEOPOS $key $element", [[TEXT, TEXT]]),
    read("GEORADIUS $key $longitude $latitude 300 m", SOME_ITEMS),
    read("GEORADIUS_RO $key $longitude $latitude 300 m WITHDIST", SOME_ITEMS),
    read("GEORADIUSBYMEMBER $key $element 300 m", SOME_ITEMS),
    read("GEORADIUSBYMEMBER_RO $key $element 300 m WITHCOORD", SOME_ITEMS),
    read("GEOSEARCH $key FROMLONLAT $longitude $latitude BYBOX 2 2 km ASC COUNT 5", FIVE),
    write("GEOSEARCHSTORE $new $key FROMMEMBER $element BYRADIUS 300 m", POSITIVE),
)
