# The Sentinel client of redis-py.
import os

import jobs
from redis import RedisError, Sentinel

sentinels = [(host, int(port)) for host, port in (it.rsplit(":", 1) for it in jobs.ADDRESSES)]
options = {"password": os.environ.get("APPLICATION_PASSWORD"), **jobs.OPTIONS}
sentinel = Sentinel(sentinels, sentinel_kwargs=jobs.OPTIONS, **options)
master = sentinel.master_for(os.environ.get("MASTER_NAME", "mymaster"))


def write(name: str) -> None:
    master.sadd("redis_py", name)
    jobs.log(name)


jobs.send_all(write, RedisError)
