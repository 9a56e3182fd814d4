# Celery with a backlog: see run.sh. It takes jobs strictly in order, so those that must run use a second queue.
import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager

from celery import Celery, Task, group
from phases import JOB_COUNT, PAYLOAD, URL, WAIT_SECONDS_MAX, run_phases, running, wait_until
from redis import Redis

# Jobs that a worker runs in one phase, and that it holds when it is killed.
WORKED_COUNT = min(JOB_COUNT // 50, 1000)
HELD_COUNT = min(JOB_COUNT // 15, 600)
# Celery sends each job by itself.
PRODUCER_COUNT = 8

app = Celery(__name__, broker=URL, backend=URL)
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=HELD_COUNT, broker_transport_options={"socket_timeout": WAIT_SECONDS_MAX})
connection = Redis.from_url(URL, socket_timeout=WAIT_SECONDS_MAX)


@app.task(ignore_result=True)
def hang(_payload: str) -> None:
    time.sleep(WAIT_SECONDS_MAX)


@app.task(bind=True, queue="urgent")
def flaky(task: Task, _payload: str) -> int:
    if task.request.retries == 0:
        raise task.retry(countdown=0)
    return task.request.retries


@app.task(queue="urgent")
def clock(_payload: str) -> float:
    return time.time()


def worker(queue: str, pool: str) -> AbstractContextManager[None]:
    flags = ["--concurrency", "1", "--loglevel", "error", "--without-mingle", "--without-gossip"]
    return running("celery", "--quiet", "--app", __name__, "worker", "--queues", queue, "--pool", pool, *flags)


def waiting_count() -> int:
    with app.connection() as broker:
        return broker.default_channel.queue_declare("celery").message_count


def fill() -> None:
    with ThreadPoolExecutor(PRODUCER_COUNT) as producers:
        list(producers.map(lambda index: hang.apply_async((PAYLOAD,), task_id=str(index)).id, range(JOB_COUNT)))
    assert waiting_count() == JOB_COUNT


def list_all() -> None:
    # Celery has no call for this.
    ids = [int(json.loads(message)["headers"]["id"]) for message in connection.lrange("celery", 0, -1)]
    assert sorted(ids) == list(range(JOB_COUNT))


def retry() -> None:
    results = group(flaky.s(PAYLOAD) for _ in range(WORKED_COUNT))()
    assert results.get(timeout=WAIT_SECONDS_MAX) == [1] * WORKED_COUNT


def fall_due() -> None:
    due_at = time.time() + 1
    results = group(clock.s(PAYLOAD).set(countdown=1.1) for _ in range(WORKED_COUNT))()
    assert min(results.get(timeout=WAIT_SECONDS_MAX)) >= due_at


def expire() -> None:
    results = group(clock.s(PAYLOAD).set(countdown=1, expires=0.5) for _ in range(WORKED_COUNT))()
    wait_until(results.ready)
    assert {result.state for result in results.results} == {"REVOKED"}
    wait_until(lambda: connection.hlen("unacked") == 0)


def kill() -> None:
    with worker("celery", "threads"):
        wait_until(lambda: connection.hlen("unacked") == HELD_COUNT)
    assert waiting_count() == JOB_COUNT - HELD_COUNT
    with app.connection(transport_options={"visibility_timeout": 0.001, "unacked_mutex_key": "rescue"}) as broker:
        # Workers make this call from time to time. The killed one may have left the usual mutex locked.
        broker.default_channel.qos.restore_visible(num=HELD_COUNT, interval=1)
    assert (waiting_count(), connection.hlen("unacked")) == (JOB_COUNT, 0)


def empty() -> None:
    assert app.control.purge() == JOB_COUNT
    assert waiting_count() == 0


def main() -> None:
    run_phases(fill)
    with worker("urgent", "solo"):
        run_phases(retry, fall_due, expire)
    run_phases(kill, list_all, empty)
