# redis-py. Run: python counter.py
from os import environ

from redis import Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

servers = [server.split(":") for server in environ["RINGCASK_SERVERS"].split(",")]
login: dict[str, str | bool] = {}
if "RINGCASK_TLS_CA" in environ:
    login = {"username": environ["RINGCASK_USER"], "password": environ["RINGCASK_PASSWORD"]}
    login |= {"ssl": True, "ssl_ca_certs": environ["RINGCASK_TLS_CA"]}

# A short timeout for the look-up skips a server that hangs.
sentinel = Sentinel([(host, int(port)) for host, port in servers], sentinel_kwargs={**login, "socket_timeout": 5})
# No retries: an INCR that is sent again after a broken connection can count twice.
redis = sentinel.master_for("mymaster", socket_timeout=120, retry=Retry(NoBackoff(), 0), **login)
print("visit", redis.incr("visits"))
