"""Streams. Each has the group `group`, for whose consumer `reader` the older half is pending."""

from wide.case import case, on, pipeline, read, write
from wide.checks import ALL_ITEMS, ARRAY, POSITIVE, SIZE, TEXT, Expected, at_least, items, size_times
from wide.kinds import STREAM, STRING

ENTRY: Expected = ["$id", ["field", "$stored"]]
PENDING_ENTRY: Expected = ["$pending", ["field", TEXT]]
CREATE_GROUP = "XGROUP CREATE $edited $absent 0"
DESTROY_GROUP = "XGROUP DESTROY $edited $absent"
CREATE_CONSUMER = "XGROUP CREATECONSUMER $edited group $absent"
DELETE_CONSUMER = "XGROUP DELCONSUMER $edited group $absent"
XACK = write("XACK $edited group $pending", 1)
XDEL = write("XDEL $edited $pending", 1)

STREAMS = [
    *on(
        STREAM,
        XACK,
        case("xackdel", write("XACKDEL $edited group IDS 1 $pending", [1]), peer=pipeline(XACK, XDEL)),
        write("XADD $edited * field $value", TEXT),
        write("XAUTOCLAIM $edited group claimer 0 $pending COUNT 1", [TEXT, [PENDING_ENTRY], []]),
        write("XCLAIM $edited group claimer 0 $pending", [PENDING_ENTRY]),
        XDEL,
        case("xdelex", write("XDELEX $edited IDS 1 $pending", [1]), peer=XDEL),
        case("xgroup-create", write(CREATE_GROUP, "OK"), after=DESTROY_GROUP),
        case("xgroup-createconsumer", write(CREATE_CONSUMER, 1), after=DELETE_CONSUMER),
        case("xgroup-delconsumer", write(DELETE_CONSUMER, 0), before=CREATE_CONSUMER),
        case("xgroup-destroy", write(DESTROY_GROUP, 1), before=CREATE_GROUP),
        case("xgroup-setid", write("XGROUP SETID $edited $absent $id", "OK"), before=CREATE_GROUP, after=DESTROY_GROUP),
        case("xinfo-consumers", read("XINFO CONSUMERS $key group", items(1))),
        case("xinfo-groups", read("XINFO GROUPS $key", items(1))),
        case("xinfo-stream", read("XINFO STREAM $key", items(at_least(14)))),
        read("XLEN $key", SIZE),
        read("XPENDING $key group", [size_times(0.5), TEXT, TEXT, ARRAY]),
        case("xpending-range", read("XPENDING $key group - + 5", items(5))),
        read("XRANGE $key $id + COUNT 1", [ENTRY]),
        case("xrange-all", read("XRANGE $key - +", ALL_ITEMS)),
        read("XREAD COUNT 4 STREAMS $key $id", [["$key", items(4)]]),
        write("XREADGROUP GROUP group reader COUNT 1 STREAMS $edited >", [["$edited", items(1)]]),
        read("XREVRANGE $key $id - COUNT 1", [ENTRY]),
        write("XSETID $edited $clock-0", "OK"),
        write("XTRIM $edited MINID $after_pending", POSITIVE),
    ),
    *on(STRING, write("XADD $new * field $value", TEXT)),
]
