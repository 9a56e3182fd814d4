# arq, whose worker polls a sorted set and claims each job with WATCH.
import asyncio
import functools

import jobs
from arq import Retry, create_pool
from arq.connections import RedisSettings

WORKER = ["arq", f"{__name__}.WorkerSettings"]
runner = asyncio.Runner()


async def perform(_context, name):
    try:
        return jobs.perform(name)
    except RuntimeError as error:
        raise Retry(defer=1) from error


class WorkerSettings:
    functions = (perform,)
    redis_settings = RedisSettings.from_dsn(jobs.URL)


@functools.cache
def pool():
    return runner.run(create_pool(WorkerSettings.redis_settings))


def send(name, delay):
    return runner.run(pool().enqueue_job("perform", name, _defer_by=delay))


def result(job):
    return runner.run(job.result(timeout=jobs.RESULT_SECONDS))
