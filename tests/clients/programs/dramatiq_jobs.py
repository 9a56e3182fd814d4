# Dramatiq, whose broker is one Lua script that declares none of the keys it uses.
import dramatiq
import jobs
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

WORKER = ["dramatiq", __name__, "--processes", "2"]
broker = RedisBroker(url=jobs.URL)
broker.add_middleware(Results(backend=RedisBackend(url=jobs.URL)))
dramatiq.set_broker(broker)


@dramatiq.actor(store_results=True, min_backoff=1000)
def perform(name):
    return jobs.perform(name)


def send(name, delay):
    return perform.send_with_options(args=(name,), delay=delay and delay * 1000)


def result(message):
    return message.get_result(block=True, timeout=jobs.RESULT_SECONDS * 1000)
