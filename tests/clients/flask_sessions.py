# A web application in Flask with Flask-Caching and Flask-Session.
import sys
from unittest import TestCase

import redis
from flask import Flask, jsonify, session
from flask_caching import Cache
from flask_session import Session

expect = TestCase()
URL = f"redis://{sys.argv[1]}"
app = Flask(__name__)
app.config.update(
    CACHE_TYPE="RedisCache",
    CACHE_REDIS_URL=URL,
    CACHE_KEY_PREFIX="flask_cache:",
    SESSION_TYPE="redis",
    SESSION_REDIS=redis.Redis.from_url(URL),
    SESSION_KEY_PREFIX="flask_session:",
)
cache = Cache(app)
Session(app)
computed = []


@app.get("/visit")
def visit():
    session["visits"] = session.get("visits", 0) + 1
    return jsonify(session["visits"])


@app.get("/leave")
def leave():
    session.clear()
    return jsonify("bye")


@app.get("/report")
@cache.cached(timeout=100)
def report():
    computed.append("report")
    return jsonify(len(computed))


@cache.memoize(100)
def square(number):
    computed.append(number)
    return number * number


def get(visitor, page):
    response = visitor.get(page)
    expect.assertEqual(response.status_code, 200)
    return response.json


with app.app_context():
    cache.clear()
    expect.assertTrue(cache.set("key", {"a": [1, None]}, timeout=100))
    expect.assertEqual(cache.get("key"), {"a": [1, None]})
    expect.assertFalse(cache.add("key", "other"))
    expect.assertTrue(cache.has("key"))
    expect.assertEqual(cache.cache.inc("number", 2), 2)
    expect.assertEqual(cache.cache.dec("number"), 1)
    expect.assertTrue(cache.set_many({"x": 1, "y": 2}))
    expect.assertEqual(cache.get_many("x", "y", "missing"), [1, 2, None])
    expect.assertEqual(sorted(cache.delete_many("x", "y")), ["x", "y"])
    expect.assertEqual([square(3), square(3)], [9, 9])
    expect.assertEqual(computed, [3])
    cache.delete_memoized(square)
    expect.assertEqual(square(3), 9)
    expect.assertEqual(computed, [3, 3])

ada, bob = app.test_client(), app.test_client()
expect.assertEqual([get(ada, "/report"), get(bob, "/report")], [3, 3])
expect.assertEqual([get(ada, "/visit"), get(ada, "/visit"), get(bob, "/visit")], [1, 2, 1])
expect.assertEqual(get(ada, "/leave"), "bye")
expect.assertEqual([get(ada, "/visit"), get(bob, "/visit")], [1, 2])

with app.app_context():
    cache.clear()
    expect.assertIsNone(cache.get("key"))
