# Celery. Worker: celery --app tasks worker    Producer: python tasks.py
import ssl
from os import environ
from urllib.parse import quote

from celery import Celery

app = Celery("tasks")
user = ""
login: dict[str, str | bool] = {}
if "RINGCASK_TLS_CA" in environ:
    login = {"username": environ["RINGCASK_USER"], "password": environ["RINGCASK_PASSWORD"]}
    login |= {"ssl": True, "ssl_ca_certs": environ["RINGCASK_TLS_CA"]}
    user = quote(environ["RINGCASK_USER"], safe="") + ":" + quote(environ["RINGCASK_PASSWORD"], safe="") + "@"
    app.conf.broker_use_ssl = {"ssl_ca_certs": login["ssl_ca_certs"], "ssl_cert_reqs": ssl.CERT_REQUIRED}

app.conf.broker_url = ";".join(f"sentinel://{user}{server}" for server in environ["RINGCASK_SERVERS"].split(","))
app.conf.broker_transport_options = {
    "master_name": "mymaster",
    "sentinel_kwargs": {**login, "socket_timeout": 5},
    "socket_timeout": 120,  # A pop that times out loses its job.
}
app.conf.broker_channel_error_retry = True  # Otherwise a worker exits at TRYAGAIN.
app.conf.task_acks_late = True  # The job of a killed worker runs again.


@app.task(name="greet")
def greet(name: str) -> None:
    print(f"Hello, {name}!")


if __name__ == "__main__":
    greet.delay("Celery")
