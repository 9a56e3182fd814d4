"""Hashes, lists and sets. A blocking command finds an element, and so does not block."""

from wide.case import case, on, read, repeated, write
from wide.checks import ALL_ITEMS, POSITIVE, SIZE, SOME_ITEMS, TEXT, items, number, size_times, text
from wide.kinds import HASH, LIST, SET, STRING

ELEMENT = text(16)
HALF = size_times(0.5)
ONE_FIELD = "FIELDS 1 $added"
EXPIRING_FIELD = f"HEXPIRE $edited $ttl {ONE_FIELD}"
# Makes up for the element that the operation removes.
REFILL = "RPUSH $edited $absent"

HASHES = [
    *on(
        HASH,
        write("HDEL $edited $added", 1),
        read("HEXISTS $key $element", 1),
        read("HGET $key $element", "$stored"),
        read("HGETALL $key", items(size_times(2))),
        write(f"HGETDEL $edited {ONE_FIELD}", [text(32)]),
        case("hincrby", write("HINCRBY $edited $absent 7", 12), before="HSET $edited $absent 5"),
        case("hincrbyfloat", write("HINCRBYFLOAT $edited $absent 0.5", "5.5"), before="HSET $edited $absent 5"),
        read("HKEYS $key", ALL_ITEMS),
        read("HLEN $key", SIZE),
        read(f"HMGET $key {repeated('$any', 5)}", items(5)),
        write(f"HMSET $edited {repeated('$any $value', 5)}", "OK"),
        read("HRANDFIELD $key", ELEMENT),
        read("HSCAN $key 0 COUNT 100", [TEXT, SOME_ITEMS]),
        write("HSET $edited $element $value", 0),
        case("hset-new", write("HSET $edited $absent $value", 1)),
        case("hset-same", write("HSET $key $element $stored", 0)),
        write("HSETNX $edited $absent $value", 1),
        read("HSTRLEN $key $element", 32),
        read("HVALS $key", ALL_ITEMS),
        write(EXPIRING_FIELD, [1]),
        write(f"HEXPIREAT $edited $deadline {ONE_FIELD}", [1]),
        case("hexpiretime", read(f"HEXPIRETIME $edited {ONE_FIELD}", [POSITIVE]), before=EXPIRING_FIELD),
        write(f"HGETEX $edited EX $ttl {ONE_FIELD}", [text(32)]),
        case("hpersist", write(f"HPERSIST $edited {ONE_FIELD}", [1]), before=EXPIRING_FIELD),
        write(f"HPEXPIRE $edited $ttl_ms {ONE_FIELD}", [1]),
        write(f"HPEXPIREAT $edited $deadline_ms {ONE_FIELD}", [1]),
        case("hpexpiretime", read(f"HPEXPIRETIME $edited {ONE_FIELD}", [POSITIVE]), before=EXPIRING_FIELD),
        case("hpttl", read(f"HPTTL $edited {ONE_FIELD}", [POSITIVE]), before=EXPIRING_FIELD),
        write("HSETEX $edited EX $ttl FIELDS 1 $absent $value", 1),
        case("httl", read(f"HTTL $edited {ONE_FIELD}", [POSITIVE]), before=EXPIRING_FIELD),
    ),
    *on(
        STRING,
        write("HSET $new field $value", 1),
        case("hget", read("HGET $new field", "$value"), before="HSET $new field $value"),
    ),
]

LISTS = [
    *on(
        LIST,
        case("blmove", write("BLMOVE $edited $new LEFT RIGHT 1", ELEMENT), before=REFILL),
        case("blmpop", write("BLMPOP 1 1 $edited LEFT", ["$edited", [ELEMENT]]), before=REFILL),
        case("blpop", write("BLPOP $edited 1", ["$edited", ELEMENT]), before=REFILL),
        case("brpop", write("BRPOP $edited 1", ["$edited", ELEMENT]), before=REFILL),
        case("brpoplpush", write("BRPOPLPUSH $edited $new 1", ELEMENT), before=REFILL),
        read("LINDEX $key $index", "$element"),
        case("linsert", write("LINSERT $edited BEFORE $absent $element", POSITIVE), before=REFILL),
        read("LLEN $key", SIZE),
        case("lmove", write("LMOVE $edited $new LEFT RIGHT", ELEMENT), before=REFILL),
        case("lmpop", write("LMPOP 1 $edited LEFT", ["$edited", [ELEMENT]]), before=REFILL),
        case("lpop", write("LPOP $edited", ELEMENT), before=REFILL),
        read("LPOS $key $element", number("$index")),
        write("LPUSH $edited $absent", POSITIVE),
        write("LPUSHX $edited $absent", POSITIVE),
        read("LRANGE $key $index $last_index", items(5)),
        case("lrange-all", read("LRANGE $key 0 -1", ALL_ITEMS)),
        write("LREM $edited 1 $added", 1),
        write("LSET $edited $index $absent", "OK"),
        case("ltrim", write("LTRIM $edited 1 -1", "OK"), before=REFILL),
        case("rpop", write("RPOP $edited", ELEMENT), before=REFILL),
        case("rpoplpush", write("RPOPLPUSH $edited $new", ELEMENT), before=REFILL),
        write("RPUSH $edited $absent", POSITIVE),
        write("RPUSHX $edited $absent", POSITIVE),
    ),
    *on(
        STRING,
        write("LPUSH $new $value", 1),
        case("rpop", write("RPOP $new", "$value"), before="LPUSH $new $value"),
    ),
]

SETS = on(
    SET,
    write("SADD $edited $absent", 1),
    case("sadd-same", write("SADD $key $element", 0)),
    read("SCARD $key", SIZE),
    read("SDIFF $key $other", items(HALF)),
    write("SDIFFSTORE $new $key $other", HALF),
    read("SINTER $key $other", items(HALF)),
    read("SINTERCARD 2 $key $other", HALF),
    write("SINTERSTORE $new $key $other", HALF),
    read("SISMEMBER $key $element", 1),
    read("SMEMBERS $key", ALL_ITEMS),
    read(f"SMISMEMBER $key {repeated('$any', 5)}", [1] * 5),
    write("SMOVE $edited $new $added", 1),
    case("spop", write("SPOP $edited", ELEMENT), before="SADD $edited $absent"),
    read("SRANDMEMBER $key", ELEMENT),
    write("SREM $edited $added", 1),
    read("SSCAN $key 0 COUNT 100", [TEXT, SOME_ITEMS]),
    read("SUNION $key $other", items(size_times(1.5))),
    write("SUNIONSTORE $new $key $other", size_times(1.5)),
)
