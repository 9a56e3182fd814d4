# Celery, with Redis as its broker and its result backend. Results arrive by pub/sub.
import jobs
from celery import Celery

WORKER = ["celery", "--app", __name__, "worker", "--concurrency", "2"]
app = Celery(__name__, broker=jobs.URL, backend=jobs.URL)


@app.task(autoretry_for=(RuntimeError,), default_retry_delay=1)
def perform(name):
    return jobs.perform(name)


def send(name, delay):
    return perform.apply_async((name,), countdown=delay)


def result(handle):
    return handle.get(timeout=jobs.RESULT_SECONDS)
