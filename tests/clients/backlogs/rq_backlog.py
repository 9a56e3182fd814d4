# RQ with a backlog: see run.sh.
import logging
import time
from datetime import UTC, datetime, timedelta

from phases import JOB_COUNT, PAYLOAD, URL, WAIT_SECONDS_MAX, run_phases, running, wait_until
from redis import Redis
from rq import Queue, Retry, SimpleWorker
from rq.job import Job
from rq.scheduler import RQScheduler

DELAYED_COUNT = min(JOB_COUNT // 3, 1000)
WAITING_COUNT = JOB_COUNT - DELAYED_COUNT
# Jobs that a worker runs in one phase. Each takes 66 commands.
WORKED_COUNT = min(JOB_COUNT // 100, 200)
BULK_COUNT = 5000
IDS = [f"job-{index}" for index in range(JOB_COUNT)]

connection = Redis.from_url(URL, socket_timeout=WAIT_SECONDS_MAX)
queue = Queue(connection=connection)
is_failing = False


def perform(payload: str) -> None:
    assert payload == PAYLOAD
    if is_failing:
        raise RuntimeError("this run fails")


class BurstWorker(SimpleWorker):
    def subscribe(self) -> None:
        """Takes no commands: RQ can need a minute to end the thread that listens for them."""


def work() -> None:
    BurstWorker([queue], connection=connection).work(burst=True, max_jobs=WORKED_COUNT)


def fill() -> None:
    jobs = [Queue.prepare_data(perform, (PAYLOAD,), job_id=job_id, result_ttl=1) for job_id in IDS[:WAITING_COUNT]]
    for start in range(0, len(jobs), BULK_COUNT):
        queue.enqueue_many(jobs[start : start + BULK_COUNT])
    assert queue.count == WAITING_COUNT


def schedule() -> None:
    with connection.pipeline() as pipeline:
        for job_id in IDS[WAITING_COUNT:]:
            queue.enqueue_at(datetime.now(UTC) + timedelta(seconds=1), perform, PAYLOAD, job_id=job_id, pipeline=pipeline)
        pipeline.execute()
    assert queue.scheduled_job_registry.count == DELAYED_COUNT


def fall_due() -> None:
    scheduler = RQScheduler([queue], connection=connection)
    scheduler.acquire_locks()

    def are_all_due() -> bool:
        scheduler.enqueue_scheduled_jobs()
        return queue.scheduled_job_registry.count == 0

    wait_until(are_all_due)
    scheduler.release_locks()
    assert queue.count == JOB_COUNT


def list_all() -> None:
    ids = queue.get_job_ids()
    assert ids[:WAITING_COUNT] == IDS[:WAITING_COUNT]
    assert sorted(ids) == sorted(IDS)
    # This is one MULTI of redis-py's pipeline() over all jobs.
    jobs = Job.fetch_many(ids, connection)
    assert [(job.id, job.args[0]) for job in jobs] == [(job_id, PAYLOAD) for job_id in ids]


def retry() -> None:
    global is_failing
    is_failing = True
    work()
    is_failing = False
    failed = queue.failed_job_registry.get_job_ids()
    assert sorted(failed) == sorted(IDS[:WORKED_COUNT])
    for job_id in failed:
        queue.failed_job_registry.requeue(job_id, at_front=True)
    assert (queue.count, queue.failed_job_registry.count) == (JOB_COUNT, 0)


def kill() -> None:
    # A worker of RQ holds one job.
    job = queue.enqueue(time.sleep, WAIT_SECONDS_MAX, at_front=True, retry=Retry(max=1))
    with running("rq", "worker", "--url", URL, "--quiet", "--worker-class", "rq.SimpleWorker"):
        wait_until(lambda: job.get_status() == "started")
    # Workers make this call when the job's time is over.
    queue.started_job_registry.cleanup(time.time() + 3600)
    assert job.get_status() == "queued"
    assert queue.get_job_position(job) == JOB_COUNT
    job.delete()
    assert queue.count == JOB_COUNT


def expire() -> None:
    work()
    assert (queue.count, queue.failed_job_registry.count) == (JOB_COUNT - WORKED_COUNT, 0)
    wait_until(lambda: queue.finished_job_registry.count == 0 and not any(Job.fetch_many(IDS[:WORKED_COUNT], connection)))


def empty() -> None:
    assert queue.empty() == JOB_COUNT - WORKED_COUNT
    assert queue.count == 0
    assert connection.keys("rq:job:job-*") == []


def main() -> None:
    # The jobs that fail would fill the log.
    logging.disable(logging.ERROR)
    run_phases(fill, schedule, fall_due, list_all, retry, kill, expire, empty)
