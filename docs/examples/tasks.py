# Celery. Worker: celery --app tasks worker    Producer: python tasks.py
import ssl
from os import environ

from celery import Celery

app = Celery("tasks", broker=environ["REDIS_URL"])
if "RINGCASK_TLS_CA" in environ:
    app.conf.broker_use_ssl = {"ssl_ca_certs": environ["RINGCASK_TLS_CA"], "ssl_cert_reqs": ssl.CERT_REQUIRED}
app.conf.broker_transport_options = {"socket_timeout": 120}  # A pop that times out loses its job.
app.conf.broker_channel_error_retry = True  # Otherwise a worker exits at TRYAGAIN.
app.conf.task_acks_late = True  # The job of a killed worker runs again.


@app.task(name="greet")
def greet(name: str) -> None:
    print(f"Hello, {name}!")


if __name__ == "__main__":
    greet.delay("Celery")
