"""Commands for keys of any type, and for all keys of a database."""

from wide.case import MOVED_DATABASE, Case, case, on, read, repeated, write
from wide.checks import ALL_ITEMS, NUMBER, POSITIVE, SOME_ITEMS, TEXT, items, text
from wide.kinds import ALL_LENS, DATABASE, HASH, HUNDRED_THOUSAND, KEYS, LIST, NOTHING, SET, SORTED_SET, STREAM, STRING, TEN, Kind

EXPIRING = "EXPIRE $edited $ttl"
TEN_KEYS = repeated("$new:#", 10)
SET_TEN_KEYS = f"MSET {repeated('$new:# $value', 10)}"


def whole_values(kind: Kind) -> list[Case]:
    """The cost of these depends on the type."""
    return on(
        kind,
        case(f"copy-{kind.name}", write("COPY $key $new", 1)),
        case(f"del-{kind.name}", write("DEL $own", 1)),
        case(f"dump-{kind.name}", read("DUMP $key", TEXT)),
        case(f"restore-{kind.name}", write("RESTORE $new 0 $dump", "OK")),
    )


def names_and_deadlines(kind: Kind) -> list[Case]:
    """These treat all collections alike, so a hash stands for them."""
    return on(
        kind,
        case(f"exists-{kind.name}", read("EXISTS $key", 1)),
        case(f"expireat-{kind.name}", write("EXPIREAT $edited $deadline", 1)),
        case(f"expiretime-{kind.name}", read("EXPIRETIME $edited", POSITIVE), before=EXPIRING),
        case(f"move-{kind.name}", write(f"MOVE $own {MOVED_DATABASE}", 1)),
        case(f"object-encoding-{kind.name}", read("OBJECT ENCODING $key", TEXT)),
        case(f"object-idletime-{kind.name}", read("OBJECT IDLETIME $key", NUMBER)),
        case(f"object-refcount-{kind.name}", read("OBJECT REFCOUNT $key", POSITIVE)),
        case(f"persist-{kind.name}", write("PERSIST $own", 1), before="EXPIRE $own $ttl"),
        case(f"pexpire-{kind.name}", write("PEXPIRE $edited $ttl_ms", 1)),
        case(f"pexpireat-{kind.name}", write("PEXPIREAT $edited $deadline_ms", 1)),
        case(f"pexpiretime-{kind.name}", read("PEXPIRETIME $edited", POSITIVE), before=EXPIRING),
        case(f"pttl-{kind.name}", read("PTTL $edited", POSITIVE), before=EXPIRING),
        case(f"rename-{kind.name}", write("RENAME $own $new", "OK")),
        case(f"renamenx-{kind.name}", write("RENAMENX $own $new", 1)),
        case(f"touch-{kind.name}", read("TOUCH $key", 1)),
        case(f"ttl-{kind.name}", read("TTL $edited", POSITIVE), before=EXPIRING),
        case(f"type-{kind.name}", read("TYPE $key", kind.name)),
        case(f"unlink-{kind.name}", write("UNLINK $own", 1)),
    )


GENERIC = [
    *on(STRING, case("expire-string", write(EXPIRING, 1)), sizes=ALL_LENS),
    *on(HASH, case("expire-hash", write(EXPIRING, 1))),
    *names_and_deadlines(STRING),
    *names_and_deadlines(HASH),
    *on(
        LIST,
        write("SORT $key ALPHA STORE $new", POSITIVE),
        read("SORT_RO $key ALPHA LIMIT 0 5", items(5)),
    ),
    *on(
        NOTHING,
        case("del10", write(f"DEL {TEN_KEYS}", 10), before=SET_TEN_KEYS),
        case("del100-missing", write(f"DEL {repeated('$new:#', 100)}", 0)),
        case("expire-missing", write("EXPIRE $new $ttl", 0)),
        case("unlink10", write(f"UNLINK {TEN_KEYS}", 10), before=SET_TEN_KEYS),
        read("WAIT 0 0", NUMBER),
        read("WAITAOF 0 0 0", [NUMBER, NUMBER]),
    ),
    *on(KEYS, case("exists10", read(f"EXISTS {repeated('$any', 10)}", 10))),
    *on(
        DATABASE,
        case("keys-one", read("KEYS *$element", ["$element"])),
        case("keys-all", read("KEYS *", ALL_ITEMS)),
        read("RANDOMKEY", text(16)),
    ),
    *on(DATABASE, read("SCAN 0 COUNT 100", ["0", ALL_ITEMS]), sizes=(TEN,)),
    *on(DATABASE, read("SCAN 0 COUNT 100", [TEXT, SOME_ITEMS]), sizes=(HUNDRED_THOUSAND,)),
    *(case for kind in (STRING, HASH, LIST, SET, SORTED_SET, STREAM) for case in whole_values(kind)),
]
