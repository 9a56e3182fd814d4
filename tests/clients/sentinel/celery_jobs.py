# Celery, which finds its broker by Sentinel.
import ssl

import jobs
from celery import Celery
from kombu.exceptions import OperationalError
from redis import RedisError

login = "{username}:{password}@".format_map(jobs.OPTIONS) if jobs.TLS_CA else ""
app = Celery("jobs", broker=";".join(f"sentinel://{login}{address}" for address in jobs.ADDRESSES))
app.conf.broker_transport_options = {"master_name": "mymaster", "sentinel_kwargs": jobs.OPTIONS}
# On a busy machine a failover can end in TRYAGAIN, at which the worker would exit.
app.conf.broker_channel_error_retry = True
if jobs.TLS_CA:
    app.conf.broker_use_ssl = {"ssl_ca_certs": jobs.TLS_CA, "ssl_cert_reqs": ssl.CERT_REQUIRED}


@app.task(name="perform")
def perform(name: str) -> None:
    jobs.log(name)


if __name__ == "__main__":
    jobs.send_all(perform.delay, OperationalError, RedisError)
