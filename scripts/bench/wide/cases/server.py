"""Commands that name no key: messages, connections, and questions about the server."""

from dataclasses import replace

from wide.case import Case, case, on, pipeline, read, write
from wide.checks import ARRAY, FLAG, NUMBER, POSITIVE, SIZE, SOME_ITEMS, TEXT, Expected, containing, items
from wide.kinds import DATABASE, HASH, NOTHING, STRING


def subscribing(prefix: str) -> Case:
    start = f"{prefix}subscribe"
    end = f"{prefix}unsubscribe"
    return case(start, read(f"{start.upper()} $value", [start, "$value", 1]), read(f"{end.upper()} $value", [end, "$value", 0]))


def heard(name: str, command: str, subscription: str) -> Case:
    return replace(case(name, read(f"{command} news $value", FLAG)), subscription=subscription)


def subcommand(command: str, reply: Expected) -> Case:
    """Returns a case that is named after the command's first two words."""
    return case("-".join(command.lower().split()[:2]), read(command, reply))


PUBSUB = [
    *on(
        STRING,
        heard("publish", "PUBLISH", "SUBSCRIBE news"),
        heard("publish-pattern", "PUBLISH", "PSUBSCRIBE n*"),
        heard("spublish", "SPUBLISH", "SSUBSCRIBE news"),
    ),
    *on(
        NOTHING,
        case("publish-unheard", read("PUBLISH nobody $value", 0)),
        subscribing(""),
        subscribing("p"),
        subscribing("s"),
        subcommand("PUBSUB CHANNELS", ARRAY),
        subcommand("PUBSUB NUMPAT", NUMBER),
        subcommand("PUBSUB NUMSUB nobody", ["nobody", 0]),
        subcommand("PUBSUB SHARDCHANNELS", ARRAY),
        subcommand("PUBSUB SHARDNUMSUB nobody", ["nobody", 0]),
    ),
]

TRACKED_READ = pipeline(read("CLIENT TRACKING ON OPTIN", "OK"), read("CLIENT CACHING YES", "OK"), read("GET $new", None))

CONNECTION = [
    *on(STRING, read("ECHO $value", "$value")),
    *on(
        NOTHING,
        read("AUTH default $password", "OK"),
        case("client-setname-getname", read("CLIENT SETNAME $value", "OK"), read("CLIENT GETNAME", "$value")),
        subcommand("CLIENT GETREDIR", -1),
        subcommand("CLIENT ID", POSITIVE),
        subcommand("CLIENT INFO", containing("addr=")),
        subcommand("CLIENT LIST", containing("addr=")),
        subcommand("CLIENT NO-EVICT OFF", "OK"),
        subcommand("CLIENT NO-TOUCH OFF", "OK"),
        subcommand("CLIENT REPLY ON", "OK"),
        subcommand("CLIENT SETINFO LIB-NAME $value", "OK"),
        case("client-tracking", TRACKED_READ, read("CLIENT TRACKING OFF", "OK")),
        subcommand("CLIENT TRACKINGINFO", SOME_ITEMS),
        read("HELLO 2", SOME_ITEMS),
        read("PING", "PONG"),
        read("SELECT 0", "OK"),
        replace(case("connect-quit", read("QUIT", "OK")), connects=True),
        case("reset", read("RESET", "RESET"), read("AUTH default $password", "OK")),
    ),
]

SERVER = [
    *on(
        NOTHING,
        subcommand("ACL CAT", SOME_ITEMS),
        subcommand("ACL WHOAMI", TEXT),
        read("COMMAND", SOME_ITEMS),
        subcommand("COMMAND COUNT", POSITIVE),
        subcommand("COMMAND DOCS get", ["get", SOME_ITEMS]),
        subcommand("COMMAND GETKEYS SET $value 1", ["$value"]),
        subcommand("COMMAND INFO get", items(1)),
        subcommand("COMMAND LIST", SOME_ITEMS),
        subcommand("CONFIG GET maxmemory-policy", ["maxmemory-policy", TEXT]),
        read("LASTSAVE", POSITIVE),
        subcommand("LATENCY HISTORY command", []),
        subcommand("LATENCY LATEST", []),
        subcommand("MEMORY STATS", SOME_ITEMS),
        subcommand("MODULE LIST", ARRAY),
        read("ROLE", ["master", NUMBER, ARRAY]),
        subcommand("SLOWLOG GET 1", ARRAY),
        subcommand("SLOWLOG LEN", NUMBER),
        read("TIME", [TEXT, TEXT]),
    ),
    *on(STRING, subcommand("MEMORY USAGE $key", POSITIVE)),
    *on(HASH, subcommand("MEMORY USAGE $key", POSITIVE)),
    *on(
        DATABASE,
        read("DBSIZE", SIZE),
        read("INFO", containing("keys=")),
        replace(case("flushdb", write("FLUSHDB", "OK")), flushes=True),
    ),
]
