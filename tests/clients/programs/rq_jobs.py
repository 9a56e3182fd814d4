# RQ, whose worker forks for each job. Results arrive through a stream.
import time
from datetime import timedelta

import jobs
from redis import Redis
from rq import Queue, Retry

WORKER = ["rq", "worker", "--url", jobs.URL, "--with-scheduler", "--quiet"]
# With these RQ finds an abandoned job after about 70 seconds, instead of ten minutes or more.
WORKER += ["--maintenance-interval", "5", "--job-monitoring-interval", "5", "--worker-ttl", "20"]
# The worker imports the job's module once, instead of after each fork.
WORKER += ["--config", "jobs"]
queue = Queue(connection=Redis.from_url(jobs.URL))


def send(name, delay):
    # An abandoned job runs again only if it may be retried.
    retry = Retry(max=3, interval=1)
    if delay:
        return queue.enqueue_in(timedelta(seconds=delay), jobs.perform, name, retry=retry)
    return queue.enqueue(jobs.perform, name, retry=retry)


def result(job):
    deadline = time.monotonic() + jobs.RESULT_SECONDS
    # A run that fails has a result too.
    while time.monotonic() < deadline:
        latest = job.latest_result(timeout=1)
        if latest and latest.type == latest.Type.SUCCESSFUL:
            return latest.return_value
        time.sleep(0.05)
    raise TimeoutError(job.args)
