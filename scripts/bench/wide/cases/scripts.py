"""Scripts, functions and transactions."""

from shlex import quote

from wide.case import case, on, read, repeated, sha, transaction, write
from wide.checks import SIZE, SOME_ITEMS, text
from wide.kinds import HASH, KEYS, NOTHING, STRING

GET = "return redis.call('GET', KEYS[1])"
SET = "return redis.call('SET', KEYS[1], ARGV[1])"
LOOP = "local sum = 0 for i = 1, 10000 do sum = sum + i % 7 end return sum"
GET_ALL = "for _, key in ipairs(KEYS) do assert(redis.call('GET', key)) end return #KEYS"
# Each encodes a hash and decodes it again.
JSON = "return #cjson.decode(cjson.encode(redis.call('HVALS', KEYS[1])))"
MESSAGE_PACK = "return #cmsgpack.unpack(cmsgpack.pack(redis.call('HVALS', KEYS[1])))"
LIBRARY = """#!lua name=wide
    redis.register_function('put', function(keys, args) return redis.call('SET', keys[1], args[1]) end)
    redis.register_function{function_name = 'fetch', flags = {'no-writes'}, callback = function(keys) return redis.call('GET', keys[1]) end}"""
LOAD_LIBRARY = "FUNCTION LOAD " + quote("#!lua name=library$clock\nredis.register_function('function$clock', function() return 1 end)")
DELETE_LIBRARY = "FUNCTION DELETE library$clock"

SCRIPTING = [
    *on(
        STRING,
        write(f"EVAL {quote(SET)} 1 $new $value", "OK"),
        read(f"EVAL_RO {quote(GET)} 1 $key", "$stored"),
        case("evalsha", write(f"EVALSHA {sha(SET)} 1 $new $value", "OK"), scripts=(SET,)),
        case("evalsha_ro", read(f"EVALSHA_RO {sha(GET)} 1 $key", "$stored"), scripts=(GET,)),
        case("fcall", write("FCALL put 1 $new $value", "OK"), scripts=(LIBRARY,)),
        case("fcall_ro", read("FCALL_RO fetch 1 $key", "$stored"), scripts=(LIBRARY,)),
    ),
    *on(
        HASH,
        case("cjson", read(f"EVALSHA {sha(JSON)} 1 $key", SIZE), scripts=(JSON,)),
        case("cmsgpack", read(f"EVALSHA {sha(MESSAGE_PACK)} 1 $key", SIZE), scripts=(MESSAGE_PACK,)),
    ),
    *on(KEYS, case("script-get10", read(f"EVALSHA {sha(GET_ALL)} 10 {repeated('$any', 10)}", 10), scripts=(GET_ALL,))),
    *on(
        NOTHING,
        case("script-loop", read(f"EVALSHA {sha(LOOP)} 0", 29_998), scripts=(LOOP,)),
        case("script-exists", read(f"SCRIPT EXISTS {sha(GET)}", [1]), scripts=(GET,)),
        case("script-load", read("SCRIPT LOAD 'return $number'", text(40))),
        case("script-flush", write("SCRIPT FLUSH", "OK")),
        case("function-list", read("FUNCTION LIST", SOME_ITEMS), scripts=(LIBRARY,)),
        case("function-stats", read("FUNCTION STATS", ["running_script", None, "engines", SOME_ITEMS])),
        case("function-load-delete", write(LOAD_LIBRARY, "library$clock"), write(DELETE_LIBRARY, "OK")),
        case("function-load-flush", write(LOAD_LIBRARY, "library$clock"), write("FUNCTION FLUSH", "OK")),
    ),
]

GET_ANY = read("GET $any", text(100))
SET_ANY = write("SET $any $value", "OK")

TRANSACTIONS = on(
    KEYS,
    case("multi-set1", transaction(SET_ANY)),
    case("multi-set10", transaction(*[SET_ANY] * 10)),
    case("multi-get10", transaction(*[GET_ANY] * 10)),
    case("multi-discard", read("MULTI", "OK"), read("SET $any $value", "QUEUED"), read("DISCARD", "OK")),
    case("watch-unwatch", read("WATCH $any", "OK"), read("UNWATCH", "OK")),
    case("watch-exec", read("WATCH $element", "OK"), read("GET $element", text(100)), transaction(write("SET $element $value", "OK"))),
)
