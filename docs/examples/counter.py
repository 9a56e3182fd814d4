# redis-py. Run: python counter.py
from os import environ

from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

tls = {"ssl_ca_certs": environ["RINGCASK_TLS_CA"]} if "RINGCASK_TLS_CA" in environ else {}
# No retries: an INCR that is sent again after a broken connection can count twice.
redis = Redis.from_url(environ["REDIS_URL"], socket_timeout=120, retry=Retry(NoBackoff(), 0), **tls)
print("visit", redis.incr("visits"))
