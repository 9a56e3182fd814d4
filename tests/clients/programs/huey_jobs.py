# Huey, whose consumer blocks on a list and keeps delayed jobs in a sorted set.
import jobs
from huey import RedisHuey

WORKER = ["huey_consumer", f"{__name__}.huey", "--quiet"]
huey = RedisHuey("jobs", url=jobs.URL, store_intermediate_errors=False)


@huey.task(retries=3, retry_delay=1)
def perform(name):
    return jobs.perform(name)


def send(name, delay):
    return perform.schedule((name,), delay=delay) if delay else perform(name)


def result(handle):
    return handle.get(blocking=True, timeout=jobs.RESULT_SECONDS)
