# redis-py, by Sentinel. Run: python by_sentinel.py
from os import environ
from urllib.parse import urlsplit

from redis import Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

address = urlsplit(environ["REDIS_URL"])
servers = [urlsplit(f"//{server}") for server in environ["RINGCASK_SERVERS"].split(",")]
login: dict[str, str | bool | None] = {"password": address.password}
if "RINGCASK_TLS_CA" in environ:
    login |= {"ssl": True, "ssl_ca_certs": environ["RINGCASK_TLS_CA"]}

# A short timeout for the look-up skips a server that hangs.
sentinel = Sentinel([(it.hostname, it.port) for it in servers], sentinel_kwargs={**login, "socket_timeout": 5})
redis = sentinel.master_for(address.username, socket_timeout=120, retry=Retry(NoBackoff(), 0), **login)
print("visit", redis.incr("visits"))
