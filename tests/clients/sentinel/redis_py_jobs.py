# The Sentinel client of redis-py.
import jobs
from redis import RedisError, Sentinel

sentinels = [(host, int(port)) for host, port in (it.rsplit(":", 1) for it in jobs.ADDRESSES)]
master = Sentinel(sentinels, sentinel_kwargs=jobs.OPTIONS, **jobs.OPTIONS).master_for("mymaster")


def write(name: str) -> None:
    master.sadd("redis_py", name)
    jobs.log(name)


jobs.send_all(write, RedisError)
