"""What caches, limiters, sessions and queues send for one request of their own."""

from dataclasses import replace

from wide.case import case, on, pipeline, read, repeated, sha, transaction, write
from wide.checks import FLAG, POSITIVE, TEXT, items, size_times, text
from wide.kinds import BYTES_100, HASH, KB_1, KB_10, KB_100, KEYS, NOTHING, SORTED_SET, STRING, TEN
from workloads import ADD_JOB, TAKE_JOB

PAGE_LENS = (BYTES_100, KB_10, KB_100)
SESSION_LENS = (KB_1, KB_100)

HIT = read("GET $any", text(100))
REPLACE = write("SETEX $any $ttl $value", "OK")
MGET = read(f"MGET {repeated('$any', 100)}", items(100, text(100)))
TAGGED = [f"$new:{index}" for index in range(10)]

CACHES = [
    *on(STRING, case("miss-then-setex", read("GET $new", None), write("SETEX $new $ttl $value", "OK")), sizes=PAGE_LENS),
    *on(
        KEYS,
        case("nine-hits-then-setex", *[HIT] * 9, REPLACE),
        case("setex-then-mget100", REPLACE, MGET),
        case("pipeline-get100", pipeline(*[HIT] * 100)),
        case("pipeline-setex100", pipeline(*[REPLACE] * 100)),
        case("pipeline-mixed", pipeline(*[HIT, HIT, HIT, HIT, REPLACE] * 4)),
        case("multi-setex10", transaction(*[REPLACE] * 10)),
        case("hit-with-ttl", pipeline(read("GET $element", text(100)), read("PTTL $element", POSITIVE)), before="EXPIRE $element $ttl"),
        case("store-with-tags", pipeline(write("SETEX $new $ttl $value", "OK"), *(write(f"SADD tag:{tag} $new", 1) for tag in range(3)))),
        case(
            "invalidate-tag",
            read("SMEMBERS $new", items(10)),
            write(f"DEL $new {' '.join(TAGGED)}", 11),
            before=f"MSET {repeated('$new:# $value', 10)}\nSADD $new {' '.join(TAGGED)}",
        ),
    ),
]

FIXED_WINDOW = """
    local count = redis.call('INCR', KEYS[1])
    if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
    return {count, redis.call('PTTL', KEYS[1])}"""
TOKEN_BUCKET = """
    local now = tonumber(redis.call('TIME')[1])
    local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
    local tokens = math.min(100, tonumber(state[1]) + now - tonumber(state[2]))
    if tokens < 1 then return 0 end
    redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', now)
    return redis.call('EXPIRE', KEYS[1], ARGV[1])"""
UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
COUNTING = "SET $new 1 EX $ttl"
COUNT = (write("INCR $new", 2), write("PEXPIRE $new $ttl_ms", 1))
LOCK = "SET $new $value NX PX $ttl_ms"

LIMITERS = [
    *on(
        NOTHING,
        case("window-pipeline", pipeline(*COUNT), before=COUNTING),
        case("window-multi", transaction(*COUNT), before=COUNTING),
        case("window-script", write(f"EVALSHA {sha(FIXED_WINDOW)} 1 $new $ttl_ms", [2, POSITIVE]), before=COUNTING, scripts=(FIXED_WINDOW,)),
        case("token-bucket", write(f"EVALSHA {sha(TOKEN_BUCKET)} 1 $new $ttl", 1), before="HSET $new tokens 5 at 0", scripts=(TOKEN_BUCKET,)),
        case("hot-counter", write("INCR requests", POSITIVE)),
        case("lock-unlock", write(LOCK, "OK"), write(f"EVALSHA {sha(UNLOCK)} 1 $new $value", 1), scripts=(UNLOCK,)),
        case("lock-taken", write(LOCK, None), before=LOCK),
    ),
    *on(
        SORTED_SET,
        case(
            "sliding-log",
            transaction(
                write("ZREMRANGEBYSCORE $edited -$clock -$clock", 1),
                write("ZADD $edited $clock $absent", 1),
                read("ZCARD $edited", POSITIVE),
                write("EXPIRE $edited $ttl", 1),
            ),
            before="ZADD $edited -$clock old:$absent",
        ),
    ),
]

LOAD = read("GET $edited", TEXT)
SLIDE = write("EXPIRE $edited $ttl", 1)

SESSIONS = [
    *on(
        STRING,
        case("session-get-expire", read("GET $edited", "$stored"), SLIDE),
        case("session-getex", write("GETEX $edited PX $ttl_ms", "$stored")),
        case("session-get-setex", LOAD, write("SETEX $edited $ttl $value", "OK")),
        case("session-renew-id", write("SETEX $new $ttl $value", "OK"), write("DEL $own", 1)),
        replace(case("session-connect-get", read("GET $key", "$stored")), connects=True),
        sizes=SESSION_LENS,
    ),
    *on(
        HASH,
        case("session-hgetall-expire", read("HGETALL $edited", items(size_times(2))), SLIDE),
        case("session-hset-expire", transaction(write("HSET $edited $element $value", 0), SLIDE)),
        sizes=(TEN,),
    ),
]

JOBS = on(
    STRING,
    case(
        "enqueue",
        transaction(write("SADD queues default", FLAG), write("LPUSH queue:default $value", 1)),
        write("BRPOP queue:default 1", ["queue:default", "$value"]),
    ),
    case(
        "scripted-job",
        write(f"EVALSHA {sha(ADD_JOB)} 1 jobs: $value ~", POSITIVE),
        write(f"EVALSHA {sha(TAKE_JOB)} 1 jobs:", POSITIVE),
        scripts=(ADD_JOB, TAKE_JOB),
    ),
    case(
        "reliable-job",
        write("LPUSH waiting $value", 1),
        write("LMOVE waiting working RIGHT LEFT", "$value"),
        write("LREM working 1 $value", 1),
    ),
    sizes=(BYTES_100, KB_10),
)
