"""What one operation is: its requests, and patterns of their replies.

Those that `kvbench queues` has too are the same as in bin/kvbench/src/queues/workload.rs. A word
may hold these marks, which load.py replaces by as many characters:

| mark | becomes |
|---|---|
| PREFIX | a name that no earlier round has used |
| RANDOM | a random number below the workload's `key_count` |
| SAME | the last random number again |
| NEXT | 0, 1, 2 and so on |
"""

import hashlib
from dataclasses import dataclass, replace

from resp import Command

PREFIX = "@prefix____@"
RANDOM = "@random@"
SAME = "@same__@"
NEXT = "@next__@"

VALUE = RANDOM.ljust(100, ".")
JOB = RANDOM.ljust(400, ".")

OK = r"\+OK\r\n"
QUEUED = r"\+QUEUED\r\n"
FLAG = r":[01]\r\n"
POSITIVE = r":[1-9]\d*\r\n"

ADD_JOB = """
    local id = redis.call('INCR', KEYS[1] .. 'id')
    redis.call('HSET', KEYS[1] .. id, 'data', ARGV[1], 'state', 'waiting')
    redis.call('LPUSH', KEYS[1] .. 'waiting', id)
    redis.call('XADD', KEYS[1] .. 'events', 'MAXLEN', ARGV[2], 1000, '*', 'added', id)
    return id"""
# Returns 0 if there is no job, its hash is missing, or it was taken before.
TAKE_JOB = """
    local id = redis.call('RPOP', KEYS[1] .. 'waiting')
    if not id or redis.call('HSET', KEYS[1] .. id, 'state', 'done') ~= 0 then return 0 end
    return redis.call('ZADD', KEYS[1] .. 'done', id, id) * id"""
INCREMENT = "return redis.call('INCR', KEYS[1])"
WRITE_AND_PUBLISH = """
    for i = 1, 4 do redis.call('SET', KEYS[i], ARGV[1]) end
    redis.call('PUBLISH', 'changes', KEYS[1])
    return 1"""


@dataclass(frozen=True)
class Step:
    """Commands that are sent together. `replies` is a regular expression that spells out each line end."""

    commands: tuple[Command, ...]
    replies: str
    is_write: bool = True


@dataclass(frozen=True)
class Workload:
    """The steps of one operation. Each waits for the replies to the one before it."""

    steps: tuple[Step, ...]
    scripts: tuple[str, ...] = ()
    # Runs `key_count` times before the operations.
    fill: Step | None = None
    key_count: int = 100_000


def step(replies: str, *words: object, is_write: bool = True) -> Step:
    return Step((words,), replies, is_write)


def pipeline(*steps: Step) -> Step:
    return Step(tuple(command for part in steps for command in part.commands), "".join(part.replies for part in steps))


def evalsha(script: str, *words: object) -> Step:
    return step(POSITIVE, "EVALSHA", hashlib.sha1(script.encode()).hexdigest(), *words)


def bulk(length: int) -> str:
    return rf"\${length}\r\n\d+\.*\r\n"


def key(kind: str, number: str = RANDOM) -> str:
    return PREFIX + kind + number


def mset(key_count: int) -> Workload:
    return Workload((step(OK, "MSET", *(key("string"), VALUE) * key_count),))


def delete(key_count: int, operation_count: int) -> Workload:
    """Deletes keys that exist, `key_count` with one command."""
    command = step(rf":{key_count}\r\n", "DEL", *[key("doomed", NEXT)] * key_count)
    return Workload((command,), fill=step(OK, "SET", key("doomed", NEXT), VALUE), key_count=key_count * operation_count)


def in_multi(workload: Workload, count: int) -> Workload:
    """Executes `count` operations in one transaction. Each step must be one command."""
    body = pipeline(*workload.steps * count)
    replies = OK + QUEUED * len(body.commands) + rf"\*{len(body.commands)}\r\n" + body.replies
    return replace(workload, steps=(Step((("MULTI",), *body.commands, ("EXEC",)), replies),))


SET_STEP = step(OK, "SET", key("string"), VALUE)
PUSH_STEP = pipeline(
    step(OK, "MULTI"),
    step(QUEUED, "SADD", PREFIX + "queues", "q"),
    step(QUEUED, "LPUSH", PREFIX + "queue:q", JOB),
    step(r"\*2\r\n" + FLAG + POSITIVE, "EXEC"),
)
FILL_STRINGS = step(OK, "SET", key("string", NEXT), VALUE)
FILL_HASH = step(FLAG, "HSET", PREFIX + "hash", NEXT, VALUE)
GET_STEP = step(bulk(100), "GET", key("string"), is_write=False)

SET = Workload((SET_STEP,))
GET = Workload((GET_STEP,), fill=FILL_STRINGS, key_count=1000)
SET_AND_GET = Workload((SET_STEP, GET_STEP), fill=FILL_STRINGS, key_count=1000)
MOSTLY_READS = Workload((*[GET_STEP] * 9, SET_STEP), fill=FILL_STRINGS, key_count=10_000)
# Each write adds a key, so a cache at its limit must evict one. GETRANGE answers an evicted key with as many lines as any other.
GROWING_CACHE = Workload(
    (*[step(r"\$\d+\r\n[\d.]*\r\n", "GETRANGE", key("string"), 0, -1, is_write=False)] * 9, step(OK, "SET", key("new", NEXT), VALUE)),
    fill=FILL_STRINGS,
    key_count=10_000,
)
HGET = Workload((step(bulk(100), "HGET", PREFIX + "hash", RANDOM, is_write=False),), fill=FILL_HASH)
HSET = Workload((step(FLAG, "HSET", PREFIX + "hash", RANDOM, VALUE),))
LPUSH = Workload((step(POSITIVE, "LPUSH", PREFIX + "list", VALUE),))
ZADD = Workload((step(FLAG, "ZADD", PREFIX + "zset", RANDOM, RANDOM),))
SCRIPT = Workload((evalsha(INCREMENT, 1, key("counter")),), (INCREMENT,))
PUSH = Workload((PUSH_STEP,))
ENQUEUE = Workload((PUSH_STEP, step(bulk(400), "RPOP", PREFIX + "queue:q")))
JOBS = Workload((evalsha(ADD_JOB, 1, PREFIX, JOB, "~"), evalsha(TAKE_JOB, 1, PREFIX)), (ADD_JOB, TAKE_JOB))
SESSION = Workload((pipeline(step(FLAG, "HSET", key("session"), "field", "." * 100), step(POSITIVE, "EXPIRE", key("session", SAME), 3600)),))
LIMITER = in_multi(Workload((step(POSITIVE, "INCR", key("limit")), step(POSITIVE, "EXPIRE", key("limit", SAME), 3600))), 1)
MIXED = Workload(
    (
        pipeline(
            step(FLAG, "HSET", key("hash"), "field", "." * 100),
            step(POSITIVE, "EXPIRE", key("hash", SAME), 3600),
            step(FLAG, "SADD", key("set"), RANDOM),
            step(POSITIVE, "INCR", key("counter")),
            step(FLAG, "ZADD", key("zset"), RANDOM, RANDOM),
            SET_STEP,
        ),
    )
)
PUBLISHING_SCRIPT = Workload((evalsha(WRITE_AND_PUBLISH, 4, *[key("string")] * 4, VALUE),), (WRITE_AND_PUBLISH,))
# A cache stores a value, and notes its key under three tags.
TAGGED_SET = Workload((pipeline(SET_STEP, *(step(FLAG, "SADD", f"{PREFIX}tag{index}", key("string", SAME)) for index in range(3))),))
