"""Strings, and the bitmaps and HyperLogLogs that are stored in them."""

from wide.case import case, on, read, repeated, write
from wide.checks import FLAG, NUMBER, POSITIVE, SIZE, items, number, size_times, text
from wide.kinds import ALL_LENS, BYTES_100, HYPERLOGLOG, KB_1, KEYS, NOTHING, STRING

# The standard error of a HyperLogLog is 0.81 %, but two of ten elements may share a register.
ESTIMATE_TOLERANCE = 0.25
COUNTER = "SET $new 1000000"

STRINGS = [
    *on(
        STRING,
        read("GET $key", "$stored"),
        write("SET $edited $value", "OK"),
        write("SETEX $new $ttl $value", "OK"),
        write("GETEX $edited EX $ttl", "$stored"),
        write("APPEND $edited $number", POSITIVE),
        sizes=ALL_LENS,
    ),
    *on(
        STRING,
        case("delex", write("DELEX $own IFEQ $stored", 1), peer=write("DELIFEQ $own $stored", 1)),
        write("DELIFEQ $own $stored", 1),
        write("GETDEL $own", "$stored"),
        read("GETRANGE $key $index $last_index", text(5)),
        write("GETSET $edited $value", text(SIZE)),
        write("PSETEX $new $ttl_ms $value", "OK"),
        write("SETNX $new $value", 1),
        case("setnx-refused", write("SETNX $key $value", 0)),
        case("set-get", write("SET $edited $value GET", text(SIZE))),
        case("set-same", write("SET $edited $stored", "OK")),
        write("SETRANGE $edited $index xyz", SIZE),
        read("STRLEN $key", SIZE),
        read("SUBSTR $key $index $last_index", text(5)),
    ),
    *on(STRING, case("lcs", read("LCS $key $new LEN", POSITIVE), before="SET $new $value"), sizes=(BYTES_100, KB_1)),
    *on(
        NOTHING,
        case("get-missing", read("GET $new", None)),
        case("decr", write("DECR $new", 999_999), before=COUNTER),
        case("decrby", write("DECRBY $new 7", 999_993), before=COUNTER),
        case("incr", write("INCR $new", 1_000_001), before=COUNTER),
        case("incrby", write("INCRBY $new $number", number("$number")), before="SET $new 0"),
        case("incrbyfloat", write("INCRBYFLOAT $new 0.5", "1000000.5"), before=COUNTER),
    ),
    *on(
        KEYS,
        *(case(f"mget{count}", read(f"MGET {repeated('$any', count)}", items(count, text(100)))) for count in (10, 100)),
        *(case(f"mset{count}", write(f"MSET {repeated('$any $value', count)}", "OK")) for count in (10, 100)),
        case("msetex10", write(f"MSETEX 10 {repeated('$new:# $value', 10)} EX $ttl", 1)),
        case("msetnx10", write(f"MSETNX {repeated('$new:# $value', 10)}", 1)),
    ),
]

BITMAPS = on(
    STRING,
    read("BITCOUNT $key", POSITIVE),
    write("BITFIELD $edited INCRBY u8 #$index 1", [NUMBER]),
    read("BITFIELD_RO $key GET u8 #$index", [POSITIVE]),
    case("bitop", write("BITOP XOR $new $key $other", SIZE)),
    read("BITPOS $key 1 $index", NUMBER),
    read("GETBIT $key $index", FLAG),
    # The first bit of a byte of text is 0, so this is a change.
    write("SETBIT $edited $first_bit 1", FLAG),
)

HYPERLOGLOGS = on(
    HYPERLOGLOG,
    write("PFADD $edited $absent", FLAG),
    read("PFCOUNT $key", size_times(1, ESTIMATE_TOLERANCE)),
    case("pfcount2", read("PFCOUNT $key $other", size_times(1.5, ESTIMATE_TOLERANCE))),
    write("PFMERGE $new $key $other", "OK"),
)
