"""JSON documents. Valkey has none, so it reads or replaces a string with the same text."""

from wide.case import Case, case, on, read, write
from wide.checks import POSITIVE, SIZE, SOME_ITEMS, Expected, items, text
from wide.kinds import DOCUMENT

PEER_READ = read("GET $key", text(SIZE))
PEER_WRITE = write("SET $edited $stored", "OK")


def reading(command: str, reply: Expected, name: str = "") -> Case:
    return case(name or command.split()[0].lower(), read(command, reply), peer=PEER_READ)


def writing(command: str, reply: Expected, name: str = "") -> Case:
    return case(name or command.split()[0].lower(), write(command, reply), peer=PEER_WRITE)


# `$$` is the sign that begins a path.
DOCUMENTS = on(
    DOCUMENT,
    writing("JSON.ARRAPPEND $edited .list 4", 4),
    reading("JSON.ARRINDEX $key .list 3", 2),
    writing("JSON.ARRINSERT $edited .list 0 4", 4),
    reading("JSON.ARRLEN $key .list", 3),
    writing("JSON.ARRPOP $edited .list", "3"),
    writing("JSON.ARRTRIM $edited .list 0 1", 2),
    writing("JSON.CLEAR $edited .list", 1),
    reading("JSON.DEBUG MEMORY $key", SIZE),
    writing("JSON.DEL $edited .list", 1),
    writing("JSON.FORGET $edited .list", 1),
    reading("JSON.GET $key", text(SIZE)),
    reading("JSON.GET $key $$.items[?(@.id==1)].id", "[1]", "json.get-filter"),
    writing("""JSON.MERGE $edited $$ '{"count":$number}'""", "OK"),
    reading("JSON.MGET $key $key .count", ["2", "2"]),
    writing("JSON.MSET $edited $$.count $number $edited $$.list []", "OK"),
    writing("JSON.NUMINCRBY $edited .count 3", "5"),
    writing("JSON.NUMMULTBY $edited .count 3", "6"),
    writing("JSON.NUMPOWBY $edited .count 3", "8"),
    reading("JSON.OBJKEYS $key", SOME_ITEMS),
    reading("JSON.OBJLEN $key", POSITIVE),
    reading("JSON.RESP $key .list", items(4)),
    writing("JSON.SET $edited $$ $stored", "OK"),
    writing("JSON.SET $edited $$.count $number", "OK", "json.set-member"),
    writing("""JSON.STRAPPEND $edited .name '"x"'""", POSITIVE),
    reading("JSON.STRLEN $key .name", POSITIVE),
    writing("JSON.TOGGLE $edited $$.flag", [0]),
    reading("JSON.TYPE $key .count", "integer"),
)
