# Flask-Limiter's moving window, which is a list. Two applications on two servers share one limit.
import os
from unittest import TestCase

from flask import Flask
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address


def client_of(url):
    app = Flask(__name__)
    limiter = Limiter(get_remote_address, app=app, storage_uri=url, strategy="moving-window", headers_enabled=True)

    @app.route("/")
    @limiter.limit("5 per hour")
    def index():
        return "hello"

    return app.test_client(), limiter


expect = TestCase()
one, limiter = client_of(os.environ["REDIS_URL"])
other, _ = client_of(os.environ["OTHER_REDIS_URL"])

responses = [client.get("/") for client in [one, other] * 4]
expect.assertEqual([response.status_code for response in responses], [200] * 5 + [429] * 3)
expect.assertEqual([response.headers["X-RateLimit-Remaining"] for response in responses], list("43210000"))
limiter.reset()
expect.assertEqual(other.get("/").status_code, 200)
